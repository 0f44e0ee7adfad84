// @ts-check
// What a program does with a bucket through the JavaScript client.
import assert from "node:assert/strict";
import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";
import { list, options, reconnects, restart, timeout } from "./program.js";

const nc = await connect(options);
const reconnected = reconnects(nc);
const kv = await new Kvm(jetstream(nc, { timeout })).create("B", { history: 3, timeout });

await kv.put("a", "1");
await kv.put("b", "2");
await kv.put("a", "3");

const watch = await kv.watch();
const events = watch[Symbol.asyncIterator]();

/** @param {string} want */
async function expect(want) {
  const { value: e } = await events.next();
  assert.equal(`${e.operation} ${e.key}=${e.string()} ${e.isUpdate ? "update" : "initial"}`, want);
}

await expect("PUT b=2 initial");
await expect("PUT a=3 update"); // for the client, the last initial entry is an update already
await kv.put("e", "4");
await expect("PUT e=4 update");
await kv.delete("b");
await expect("DEL b= update");

await nc.reconnect();
await reconnected();
await kv.put("c", "5");
await expect("PUT c=5 update");

await restart(reconnected);
await kv.put("d", "6");
await expect("PUT d=6 update");
watch.stop();

const history = await list(await kv.history({ key: "a" }));
assert.deepEqual(history.map((e) => e.string()), ["1", "3"]);
assert.deepEqual((await list(await kv.keys())).sort(), ["a", "c", "d", "e"]);

const a = await kv.get("a");
assert.equal(a?.string(), "3");
await assert.rejects(kv.update("a", "7", 1), /wrong last sequence: 3/);
assert.equal(await kv.get("b").then((e) => e?.operation), "DEL");

await nc.close();
process.exit(0);
