// Accepts orders over HTTP, and confirms each one when a listener has committed it.
// docs/sources-and-sinks/other-languages.md explains it.
import http from "node:http";
import { json } from "node:stream/consumers";

const isName = (value) => typeof value === "string" && /^[!-~]{1,200}$/.test(value);

async function accept(request) {
  if (!(request.headers["content-length"] <= 4096)) return 400;
  const id = request.headers["idempotency-key"];
  const { customer, cents } = (await json(request).catch(() => null)) ?? {};
  if (!isName(id) || !isName(customer) || !Number.isSafeInteger(cents)) return 400;

  const body = JSON.stringify({ id, customer, cents });
  try {
    const answer = await fetch("http://127.0.0.1:8080/", { method: "POST", body });
    const { error } = await answer.json();
    if (answer.ok) return 204;
    throw new Error(error);
  } catch (error) {
    console.error(`order ${id} is not confirmed: ${error.cause ?? error}`);
    return 503;
  }
}

http.createServer(async (request, response) => {
  response.writeHead(await accept(request)).end();
}).listen(8000, "127.0.0.1");
