// @ts-check
// What the programs have in common. The test that runs them restarts the server when they print "restart", and answers with
// a line.
import assert from "node:assert/strict";
import { createInterface } from "node:readline/promises";

const lines = createInterface({ input: process.stdin });
lines.on("close", () => process.exit(1)); // the test has ended
const answers = lines[Symbol.asyncIterator]();

/** The timeout of every request, in milliseconds. */
export const timeout = 60_000;

/** Options for connect. */
export const options = { servers: process.argv[2], maxReconnectAttempts: -1, reconnectTimeWait: 20, timeout };

/**
 * Returns a function that waits for the next reconnect.
 * @param {{status(): AsyncIterable<{type: string}>}} nc
 */
export function reconnects(nc) {
  const statuses = nc.status()[Symbol.asyncIterator]();
  return async () => {
    while ((await statuses.next()).value.type !== "reconnect");
  };
}

/** @param {() => Promise<void>} reconnected */
export async function restart(reconnected) {
  console.log("restart");
  assert.equal((await answers.next()).value, "done");
  await reconnected();
}

/**
 * Returns what an iterator of the client yields, in a list.
 * @template T
 * @param {AsyncIterable<T>} items
 */
export async function list(items) {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}
