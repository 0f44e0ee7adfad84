"""What a program does with a bucket through nats-py. The test that runs it restarts the server when it prints
"restart", and answers with a line."""

import asyncio
import sys

import nats
from nats.js.errors import KeyWrongLastSequenceError

PATIENCE = 60  # the timeout of every request, in seconds


def ask(request: str) -> None:
    print(request, flush=True)
    assert sys.stdin.readline() == "done\n"


async def main(url: str) -> None:
    reconnected = asyncio.Event()

    async def on_reconnect() -> None:
        reconnected.set()

    async def ignore(_: Exception) -> None:
        """The server is away."""

    nc = await nats.connect(
        url,
        connect_timeout=PATIENCE,
        max_reconnect_attempts=-1,
        reconnect_time_wait=0.02,
        reconnected_cb=on_reconnect,
        error_cb=ignore,
    )
    kv = await nc.jetstream(timeout=PATIENCE).create_key_value(bucket="B", history=3)
    for key, value in ("a", b"1"), ("b", b"2"), ("a", b"3"):
        await kv.put(key, value)

    watcher = await kv.watchall()

    async def expect(want: str) -> None:
        e = await watcher.updates(timeout=PATIENCE)
        got = f"{e.operation or 'PUT'} {e.key}={e.value.decode()}" if e else "end of the initial entries"
        assert got == want, f"{got}, not {want}"

    await expect("PUT b=2")
    await expect("PUT a=3")
    await expect("end of the initial entries")
    await kv.put("user:1", b"4", validate_keys=False)
    await expect("PUT user:1=4")
    await kv.delete("b")
    await expect("DEL b=")

    await asyncio.to_thread(ask, "restart")
    await reconnected.wait()
    await kv.put("c", b"5")
    await expect("PUT c=5")
    await watcher.stop()

    assert [e.value for e in await kv.history("a")] == [b"1", b"3"]
    assert sorted(await kv.keys()) == ["a", "c", "user:1"]
    assert (await kv.get("a")).value == b"3"
    await kv.create("lease", b"", msg_ttl=60)
    try:
        await kv.update("a", b"6", last=1)
        raise AssertionError("the update of an old revision succeeds")
    except KeyWrongLastSequenceError:
        pass
    await nc.close()


asyncio.run(main(sys.argv[1]))
