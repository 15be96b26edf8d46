"""Records all trades and books of the benchmark's venue in one topic, with cryptofeed and its Kafka back end."""

import asyncio
import importlib
import sys
from typing import Any

# Only the benchmark installs these packages, and they have no type annotations.
cryptofeed, connection, exchanges, kafka = (
    importlib.import_module(f"cryptofeed{module}") for module in ("", ".connection", ".exchanges", ".backends.kafka")
)


async def write_in_batches(backend: Any) -> None:
    """Replaces the back end's loop, which waits for each record's acknowledgement and gives all records the same key."""
    await backend._connect()
    while True:
        async with backend.read_queue() as updates:
            for update in updates:
                await backend.producer.send(backend.topic(update), backend._default_serializer(update), update["symbol"].encode())


def main(websocket: str, http: str, bootstrap: str, topic: str, mode: str) -> None:
    venue = exchanges.Binance
    venue.websocket_endpoints = [connection.WebsocketEndpoint(f"wss://{websocket}")]
    venue.rest_endpoints = [connection.RestEndpoint(f"http://{http}", routes=venue.rest_endpoints[0].routes)]
    kafka.KafkaCallback.topic = lambda _backend, _update: topic
    options: dict[str, object] = {"bootstrap_servers": bootstrap}
    if mode == "batched":
        kafka.KafkaCallback.writer = write_in_batches
        options |= {"linger_ms": 250, "max_batch_size": 1_000_000, "compression_type": "zstd"}
    callbacks = {"trades": kafka.TradeKafka(**options), "l2_book": kafka.BookKafka(**options)}
    handler = cryptofeed.FeedHandler()
    # The handler has selected uvloop, which creates no event loop on demand.
    asyncio.set_event_loop(asyncio.new_event_loop())
    handler.add_feed(venue(symbols=venue.symbols(), channels=list(callbacks), callbacks=callbacks))
    handler.run()


main(*sys.argv[1:])
