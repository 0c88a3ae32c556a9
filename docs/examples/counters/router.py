"""Sends each request to the copy that owns its key, and answers the requests of all copies."""

import asyncio
import contextlib
import logging
import uuid
from collections.abc import AsyncIterator
from dataclasses import dataclass

import pydantic
import weft.aio
from store import Request, Store

# The list is fixed, so a key keeps its owner while that copy restarts or is unreachable.
NODES = [1, 2, 3]
ANSWER_SECONDS = 5
RESEND_SECONDS = 0.5
LEAVE_SECONDS = 15  # A frozen copy delays the others' leaving by ten seconds.
QUEUED_MAX = 1000

log = logging.getLogger("counters")


@dataclass
class Question:
    id: str  # It is random, so a restarted copy never accepts an answer to its predecessor.
    request: Request


@dataclass
class Answer:
    id: str
    total: int


CODEC = pydantic.TypeAdapter[Question | Answer](Question | Answer)


class Router:
    def __init__(self, peers: weft.aio.Peers, store: Store) -> None:
        self.peers = peers
        self.store = store
        self.awaited: dict[str, asyncio.Future[int]] = {}
        self.questions: asyncio.Queue[tuple[int, Question]] = asyncio.Queue(QUEUED_MAX)

    def owner(self, key: str) -> int:
        return self.peers.owner(NODES, key)

    async def ask(self, request: Request) -> int:
        """Returns the total. After a TimeoutError, the owner may still apply the request."""
        question = Question(uuid.uuid4().hex, request)
        total = self.awaited[question.id] = asyncio.Future[int]()
        try:
            async with asyncio.timeout(ANSWER_SECONDS):
                while not total.done():
                    await self._try_to_send(self.owner(request.key), question)
                    await asyncio.wait([total], timeout=RESEND_SECONDS)
            return total.result()
        finally:
            self.awaited.pop(question.id, None)

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Serves the other copies during the block, and then leaves the stage. If the node or the
        store fails, the block is cancelled and the error is raised."""
        async with asyncio.TaskGroup() as tasks:
            receiver = tasks.create_task(self._receive())
            answerer = tasks.create_task(self._answer())
            yield
            async with asyncio.timeout(LEAVE_SECONDS):
                await self.peers.leave()
                await receiver  # It ends after the last message that was sent to this copy.
                await self.questions.join()
                answerer.cancel()
                with contextlib.suppress(weft.LostMessagesError):  # Askers repeat their questions.
                    await self.peers.flush()

    async def _try_to_send(self, node: int, body: Question | Answer) -> None:
        """A failed send is like a lost message: the asker repeats its question."""
        with contextlib.suppress(weft.PeerError, TimeoutError):
            await self.peers.send_to(node, CODEC.dump_json(body), timeout=RESEND_SECONDS)

    async def _receive(self) -> None:
        """This task waits for nothing but messages, so copies cannot deadlock each other."""
        async for message in self.peers:
            if message.kind != "record":
                log.info("node %d: %s %s", message.sender, message.kind, message.record.decode())
                continue
            body = CODEC.validate_json(message.record)
            if isinstance(body, Question):
                with contextlib.suppress(asyncio.QueueFull):  # An overloaded copy drops questions.
                    self.questions.put_nowait((message.sender, body))
            elif total := self.awaited.pop(body.id, None):
                total.set_result(body.total)

    async def _answer(self) -> None:
        """All waiting questions share one transaction, and so one wait for the disk."""
        while True:
            batch = [await self.questions.get()]
            while not self.questions.empty():
                batch.append(self.questions.get_nowait())
            requests = [question.request for _, question in batch]
            totals = await asyncio.to_thread(self.store.apply, requests)
            await asyncio.gather(*(self._try_to_send(asker, Answer(question.id, total))
                                   for (asker, question), total in zip(batch, totals, strict=True)))
            for _ in batch:
                self.questions.task_done()
