// @ts-check
// Only the right credentials open a bucket. Arguments: address, token, user, password.
import assert from "node:assert/strict";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";

const [servers, token, user, pass] = process.argv.slice(2);

/** @type {import("@nats-io/transport-node").ConnectionOptions[]} */
const invalid = [{}, { token: "wrong" }, { user: user || "app", pass: "wrong" }];
for (const credentials of invalid) {
  await assert.rejects(connect({ servers, ...credentials }), /Authorization Violation/);
}

const nc = await connect({ servers, ...(token ? { token } : { user, pass }) });
const kv = await new Kvm(nc).create("B");
await kv.put("a", "1");
assert.equal((await kv.get("a"))?.string(), "1");
await nc.close();
