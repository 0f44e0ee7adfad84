// @ts-check
// What a program does with a bucket through the older JavaScript client.
import assert from "node:assert/strict";
import { connect, millis } from "nats";
import { list, options, reconnects, restart, timeout } from "./program.js";

const nc = await connect(options);
const reconnected = reconnects(nc);
const kv = await nc.jetstream({ timeout }).views.kv("B", { history: 3, ttl: millis(3_600_000_000_000), timeout });

await kv.put("a", "1");
await kv.put("b", "2");
await kv.put("a", "3");

/** @type {() => void} */
let caughtUp = () => {};
const initialized = new Promise((resolve) => (caughtUp = () => resolve(undefined)));
const watch = await kv.watch({ initializedFn: caughtUp });
const events = watch[Symbol.asyncIterator]();

/** @param {string} want */
async function expect(want) {
  const { value: e } = await events.next();
  assert.equal(`${e.operation} ${e.key}=${e.string()}`, want);
}

await expect("PUT b=2");
await expect("PUT a=3");
await kv.put("e", "4");
await expect("PUT e=4");
await initialized; // called between the entries
await kv.delete("b");
await expect("DEL b=");
await kv.purge("e");
await expect("PURGE e=");

await nc.reconnect();
await reconnected();
await kv.put("c", "5");
await expect("PUT c=5");

await restart(reconnected);
await kv.put("d", "6");
await expect("PUT d=6");
watch.stop();

const history = await list(await kv.history({ key: "a" }));
assert.deepEqual(history.map((e) => e.string()), ["1", "3"]);
assert.deepEqual((await list(await kv.keys())).sort(), ["a", "c", "d"]);

assert.equal((await kv.get("a"))?.string(), "3");
await assert.rejects(kv.update("a", "7", 1), /wrong last sequence: 3/);
await kv.create("b", "8"); // over the marker

const status = await kv.status();
assert.deepEqual([status.bucket, status.history, status.ttl, status.values], ["B", 3, 3_600_000, 8]);

await nc.close();
process.exit(0);
