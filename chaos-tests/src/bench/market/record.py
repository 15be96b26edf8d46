"""Records all trades and books of the benchmark's venue in one topic, with cryptofeed and its Kafka back end."""

import importlib
import os
import sys

# Only the benchmark installs these packages, and they have no type annotations.
cryptofeed, connection, exchanges, kafka = (
    importlib.import_module(f"cryptofeed{module}") for module in ("", ".connection", ".exchanges", ".backends.kafka")
)


def main(websocket: str, http: str, bootstrap: str, topic: str, mode: str, directory: str) -> None:
    # cryptofeed writes its log into the working directory.
    os.chdir(directory)
    venue = exchanges.Binance
    venue.websocket_endpoints = [connection.WebsocketEndpoint(f"wss://{websocket}")]
    venue.rest_endpoints = [connection.RestEndpoint(f"http://{http}", routes=venue.rest_endpoints[0].routes)]
    kafka.KafkaCallback.topic = lambda _backend, _update: topic
    options: dict[str, object] = {"bootstrap_servers": bootstrap}
    if mode == "batched":
        kafka.KafkaCallback.partition_key = lambda _backend, update: update["symbol"].encode()
        options |= {"batch_interval": 0.25, "batch_max": 5_000, "linger_ms": 50, "max_batch_size": 1_000_000, "compression_type": "zstd"}
    callbacks = {"trades": kafka.TradeKafka(**options), "l2_book": kafka.BookKafka(**options)}
    handler = cryptofeed.FeedHandler()
    handler.add_feed(venue(symbols=venue.symbols(), channels=list(callbacks), callbacks=callbacks))
    handler.run()


main(*sys.argv[1:])
