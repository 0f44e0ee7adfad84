"""What a program does with a bucket through nats-key-value. The test that runs it restarts the server when it
prints "restart", and answers with a line."""

import asyncio
import sys

from nats.client import Client, connect
from nats.jetstream import new
from nats.key_value import KeyValueConfig, create_key_value

PATIENCE = 60  # the timeout of every request, in seconds


def make_patient(client: Client) -> None:
    """Buckets have no option for the timeout of their requests."""
    request = client.request
    client.request = lambda *args, **options: request(*args, **{**options, "timeout": PATIENCE})


def ask(request: str) -> None:
    print(request, flush=True)
    assert sys.stdin.readline() == "done\n"


async def main(url: str) -> None:
    client = await connect(url, timeout=PATIENCE, reconnect_max_attempts=0, reconnect_time_wait=0.02)
    make_patient(client)
    reconnected = asyncio.Event()
    client.add_reconnected_callback(reconnected.set)
    kv = await create_key_value(new(client), KeyValueConfig(bucket="B", history=3))
    for key, value in ("a", b"1"), ("b", b"2"), ("a", b"3"):
        await kv.put(key, value)

    watcher = await kv.watch_all()
    assert [(e.key, e.value) async for e in watcher.values()] == [("b", b"2"), ("a", b"3")]
    await kv.put("c", b"4")
    assert (await anext(watcher)).key == "c"
    await kv.delete("b")
    assert (await anext(watcher)).operation.name == "DELETE"

    await asyncio.to_thread(ask, "restart")
    await reconnected.wait()
    await kv.put("d", b"5")
    assert (await anext(watcher)).key == "d"
    await watcher.stop()

    assert [e.value async for e in await kv.history("a")] == [b"1", b"3"]
    assert sorted([key async for key in await kv.keys()]) == ["a", "c", "d"]
    assert (await kv.get("a")).value == b"3"
    await client.close()


asyncio.run(main(sys.argv[1]))
