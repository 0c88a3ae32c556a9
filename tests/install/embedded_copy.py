"""Three copies of this program, each with its own node, greet each other (see common.sh)."""

import weft

with weft.start("weft.ini") as node, node.peers("greetings") as peers:
    others = [other for other in peers.list(3) if other != node.id]
    for other in others:
        peers.send_to(other, "")  # This opens the connection, which then has a cipher.
    peers.flush()
    ciphers = {int(link["id"]): link["cipher"] for link in node.info()["shuffle"]["peers"]
               if link["direction"] == "out"}
    for other in others:
        peers.send_to(other, f"hello from node {node.id} with {ciphers[other]}")
    greetings = (message for message in peers if message.kind == "record" and message.record)
    for _ in others:
        print(next(greetings).record.decode())
