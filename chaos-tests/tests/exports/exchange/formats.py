"""The public spot APIs of five exchanges. docs/venues.md names the source of each."""

import datetime
from functools import partial

from exchange import Exchange, compact
from market import now_ms


def iso(ms):
    return datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S") + f".{ms % 1000:03}000Z"


def newest_before(trades, query, limit_max):
    limit = int(query.get("limit", limit_max))
    assert limit <= limit_max
    return [trade for trade in trades if trade.id < int(query.get("after", 2**64))][::-1][:limit]


class Binance(Exchange):
    paths = ("/ws", "/stream")
    limit = (6000, 60)
    messages_per_second = 5
    connection_limit = (300, 300)
    trade_id = "t"

    def endpoints(self):
        return {"/api/v3/exchangeInfo": self.listing, "/api/v3/depth": self.depth, "/api/v3/historicalTrades": self.archive}

    def listing(self, query):
        self.spend("symbols", 20)
        return {"symbols": [{"symbol": name, "status": "TRADING"} for name in self.listed()] + [{"symbol": "GONE", "status": "BREAK"}]}

    def depth(self, query):
        limit, symbol = int(query.get("limit", 100)), self.symbols[query["symbol"]]
        self.spend("books", 5 if limit <= 100 else 25 if limit <= 500 else 50 if limit <= 1000 else 250)
        if self.options.book_age_ms:
            old = next((it for it in reversed(symbol.updates) if it.ms <= now_ms() - self.options.book_age_ms), symbol.updates[0])
            return {"lastUpdateId": old.last, "bids": [list(map(str, level)) for level in old.top], "asks": []}
        number = 7 if self.options.breaks == "snapshots" else symbol.number
        return {"lastUpdateId": number, "bids": symbol.levels(limit), "asks": []}

    def archive(self, query):
        self.spend("trades", 25)
        limit, trades = int(query.get("limit", 500)), self.archived(query["symbol"]).trades
        assert limit <= 1000
        trades = [it for it in trades if it.id >= int(query["fromId"])][:limit] if "fromId" in query else trades[-limit:]
        flags = {"isBuyerMaker": True, "isBestMatch": True}
        return [{"id": it.id, "price": it.price, "qty": it.size, "quoteQty": "1.0", "time": it.ms, **flags} for it in trades]

    def answer(self, connection, message):
        assert message["method"] == "SUBSCRIBE"
        for name, channel in (stream.split("@", 1) for stream in message["params"]):
            if (name, channel) == ("btcusdt", "miniTicker"):
                connection.heartbeats.append(lambda: self.wrapped(connection, ("ticker", "BTCUSDT"), compact(self.ticker())))
                continue
            assert name.islower() and name.upper() in self.symbols
            connection.topics.add(({"trade": "trades", "depth@100ms": "book"}[channel], name.upper()))
        assert len(connection.topics) <= 1024
        connection.send({"result": None, "id": message["id"]})

    def wrapped(self, connection, topic, message):
        stream = topic[1].lower() + {"trades": "@trade", "book": "@depth@100ms", "ticker": "@miniTicker"}[topic[0]]
        return f'{{"stream":"{stream}","data":{message}}}' if connection.request.path == "/stream" else message

    def ticker(self) -> dict[str, object]:
        prices = dict.fromkeys("cohl", "60000.00")
        return {"e": "24hrMiniTicker", "E": now_ms(), "s": "BTCUSDT", **prices, "v": "1.0", "q": "60000.00"}

    def trade(self, name, it):
        return {"e": "trade", "E": it.ms, "s": name, "t": it.id, "p": it.price, "q": it.size, "T": it.ms, "m": True, "M": True}

    def update(self, name, it):
        return {"e": "depthUpdate", "E": it.ms, "s": name, "U": it.first, "u": it.last, "b": it.changes, "a": []}

    def levels_of(self, snapshot):
        return snapshot["snapshot"]["bids"]


class Coinbase(Exchange):
    spelling = "{}-USD"
    limit = (25, 2)
    messages_per_second = 8
    connection_limit = (8, 1)
    trade_id = "trade_id"

    def endpoints(self):
        return {"/products": self.listing, "/products/{product}/trades": self.archive}

    def listing(self, query):
        return [{"id": name, "status": "online"} for name in self.listed()] + [{"id": "GONE-USD", "status": "delisted"}]

    def archive(self, query):
        self.spend("trades")
        trades = newest_before(self.symbols[query["product"]].trades, query, 1000)
        return [{"trade_id": it.id, "side": "buy", "size": it.size + "00000", "price": it.price, "time": iso(it.ms)} for it in trades]

    def answer(self, connection, message):
        assert message["type"] == "subscribe"
        (channel,) = (it for it in message["channels"] if it != "heartbeat")
        channels = [{"name": it, "product_ids": message["product_ids"]} for it in message["channels"]]
        connection.send({"type": "subscriptions", "channels": channels})
        for name in message["product_ids"]:
            symbol = self.symbols[name]
            connection.topics.add(({"matches": "trades", "level2_batch": "book"}[channel], name))
            if "heartbeat" in message["channels"]:
                connection.heartbeats.append(partial(self.heartbeat, name))
            if channel == "matches":
                connection.send(self.trade(name, symbol.trades[-1]) | {"type": "last_match"})
            else:
                self.send_snapshot(connection, {"type": "snapshot", "product_id": name, "asks": [], "bids": symbol.levels(None)})

    def heartbeat(self, name: str) -> dict[str, object]:
        last = self.symbols[name].trades[-1].id
        return {"type": "heartbeat", "last_trade_id": last, "product_id": name, "sequence": 7 * last, "time": iso(now_ms())}

    def trade(self, name, it):
        head = {"type": "match", "trade_id": it.id, "maker_order_id": f"m{it.id}", "taker_order_id": f"t{it.id}", "side": "buy"}
        return head | {"size": it.size, "price": it.price, "product_id": name, "sequence": 7 * it.id, "time": iso(it.ms)}

    def update(self, name, it):
        return {"type": "l2update", "product_id": name, "changes": [["buy", *level] for level in it.changes], "time": iso(it.ms)}

    def levels_of(self, snapshot):
        return snapshot["bids"]


class Kraken(Exchange):
    spelling = "{}/USD"
    paths = ("/v2",)
    limit = (20, 20)
    messages_per_second = 20
    connection_limit = (150, 600)
    connection_ban_s = 600
    archive_late_us = 400
    trade_id = "trade_id"

    def endpoints(self):
        return {"/0/public/AssetPairs": self.listing, "/0/public/Trades": self.archive}

    def listing(self, query):
        assert query["assetVersion"] == "1"
        return {"error": [], "result": {name: {"wsname": name, "status": "online"} for name in self.listed()}}

    def archive(self, query):
        """`since` is in seconds, or in nanoseconds like `last`. The trade at `last` is returned again."""
        self.spend("trades")
        since = int(query["since"])
        since_ns = since if since > 10**12 else since * 10**9
        trades = [it for it in self.archived(query["pair"]).trades if it.ms * 10**6 >= since_ns][:1000]
        items = [[it.price, it.size, (it.ms * 1000 + self.archive_late_us + 0.5) / 10**6, "b", "l", "", it.id] for it in trades]
        return {"error": [], "result": {query["pair"]: items, "last": str(trades[-1].ms * 10**6 if trades else since_ns)}}

    def greet(self, connection):
        connection.send({"channel": "status", "type": "update", "data": [{"connection_id": id(connection), "system": "online"}]})

    def answer(self, connection, message):
        channel = message["params"]["channel"]
        for name in message["params"]["symbol"]:
            if not self.symbols[name].is_listed:
                error = f"Currency pair not supported {name}"
                connection.send({"error": error, "method": "subscribe", "req_id": message["req_id"], "success": False, "symbol": name})
                continue
            connection.topics.add(({"trade": "trades", "book": "book"}[channel], self.symbols[name].name))
            result = {"channel": channel, "symbol": name}
            connection.send({"method": "subscribe", "result": result, "success": True, "req_id": message["req_id"]})
            if channel == "book":
                self.send_snapshot(connection, self.book("snapshot", name, self.symbols[name].levels(message["params"]["depth"]), now_ms()))
        connection.heartbeats = [lambda: {"channel": "heartbeat"}]

    def book(self, kind, name, levels, ms):
        bids = [{"price": float(price), "qty": float(size)} for price, size in levels]
        return {"channel": "book", "type": kind, "data": [{"symbol": name, "bids": bids, "asks": [], "checksum": 1, "timestamp": iso(ms)}]}

    def trade(self, name, it):
        amounts = {"price": float(it.price), "qty": float(it.size)}
        return {"symbol": name, "side": "buy", **amounts, "ord_type": "limit", "trade_id": it.id, "timestamp": iso(it.ms)}

    def trade_messages(self, name, items):
        return [{"channel": "trade", "type": "update", "data": items}]

    def update(self, name, it):
        return self.book("update", name, it.changes, it.ms)

    def levels_of(self, snapshot):
        return [(level["price"], level["qty"]) for level in snapshot["data"][0]["bids"]]


class Okx(Exchange):
    spelling = "{}-USDT"
    paths = ("/ws/v5/public", "/ws/v5/business")
    limit = (20, 2)
    connection_limit = (3, 1)
    trade_id = "tradeId"
    candles = {"channel": "candle1m", "instId": "BTC-USDT"}
    empty_update_after_ms = 60_000

    def endpoints(self):
        return {"/api/v5/public/instruments": self.listing, "/api/v5/market/history-trades": self.archive}

    def listing(self, query):
        assert query["instType"] == "SPOT"
        return {"code": "0", "data": [{"instId": name, "state": "live"} for name in self.listed()] + [{"instId": "X", "state": "preopen"}]}

    def archive(self, query):
        self.spend("trades")
        name = query["instId"]
        trades = newest_before(self.archived(name).trades, query, 100)
        return {"code": "0", "msg": "", "data": [dict(sorted(self.trade(name, it).items())) for it in trades]}

    def answer(self, connection, message):
        if message == "ping":
            return connection.send("pong")
        channels = {"trades-all": "trades"} if connection.request.path.endswith("business") else {"books": "book"}
        for argument in message["args"]:
            if argument == self.candles and "trades-all" in channels:
                connection.send({"event": "subscribe", "arg": argument, "connId": str(id(connection))})
                connection.heartbeats.append(self.candle)
                continue
            symbol = self.symbols[argument["instId"]]
            if not symbol.is_listed:
                text = f"Wrong URL or channel:{argument['channel']},instId:{symbol.name} doesn't exist."
                connection.send({"event": "error", "code": "60018", "msg": text, "connId": str(id(connection))})
                continue
            connection.topics.add((channels[argument["channel"]], symbol.name))
            connection.send({"event": "subscribe", "arg": argument, "connId": str(id(connection))})
            if argument["channel"] == "books":
                self.send_snapshot(connection, self.book("snapshot", symbol.name, symbol.levels(400), now_ms(), (-1, symbol.number)))

    def candle(self) -> dict[str, object]:
        return {"arg": self.candles, "data": [[str(now_ms() // 60_000 * 60_000), *["60000"] * 4, "1", "60000", "60000", "0"]]}

    def send_heartbeats(self) -> None:
        """A book that has not changed for a minute gets an update without levels, which repeats its number."""
        super().send_heartbeats()
        for symbol in self.symbols.values():
            if symbol.is_listed and now_ms() - symbol.updates[-1].ms >= self.empty_update_after_ms:
                self.publish_update(symbol, symbol.empty_update())

    def book(self, action, name, levels, ms, numbers):
        data = {"asks": [], "bids": [[*level, "0", "1"] for level in levels], "ts": str(ms), "prevSeqId": numbers[0], "seqId": numbers[1]}
        return {"arg": {"channel": "books", "instId": name}, "action": action, "data": [data]}

    def trade(self, name, it):
        return {"instId": name, "tradeId": str(it.id), "px": it.price, "sz": it.size, "side": "buy", "source": "0", "ts": str(it.ms)}

    def trade_messages(self, name, items):
        return [{"arg": {"channel": "trades-all", "instId": name}, "data": [item]} for item in items]

    def update(self, name, it):
        return self.book("update", name, it.changes, it.ms, (it.first - 1, it.last))

    def levels_of(self, snapshot):
        return [level[:2] for level in snapshot["data"][0]["bids"]]


class Bybit(Exchange):
    paths = ("/v5/public/spot",)
    connection_limit = (500, 300)
    trade_id = "i"

    def endpoints(self):
        return {"/v5/market/instruments-info": self.listing}

    def listing(self, query):
        assert query["category"] == "spot"
        return {"retCode": 0, "result": {"category": "spot", "list": [{"symbol": name, "status": "Trading"} for name in self.listed()]}}

    def candle(self) -> dict[str, object]:
        start, prices = now_ms() // 60_000 * 60_000, dict.fromkeys(("open", "close", "high", "low"), "60000")
        candle = {"start": start, "end": start + 59_999, "interval": "1", **prices, "confirm": False, "timestamp": now_ms()}
        return {"topic": "kline.1.BTCUSDT", "data": [candle], "ts": now_ms(), "type": "snapshot"}

    def answer(self, connection, message):
        said = {"ping": "pong", "subscribe": "subscribe"}[message["op"]]
        connection.send({"success": True, "ret_msg": said, "conn_id": str(id(connection)), "op": message["op"]})
        assert len(message.get("args", [])) <= 10
        for channel, name in (topic.rsplit(".", 1) for topic in message.get("args", [])):
            if (channel, name) == ("kline.1", "BTCUSDT"):
                connection.heartbeats.append(self.candle)
                continue
            symbol = self.symbols[name]
            connection.topics.add(({"publicTrade": "trades", "orderbook.50": "book"}[channel], name))
            if channel != "publicTrade":
                self.send_snapshot(connection, self.book("snapshot", name, symbol.levels(50), now_ms(), symbol.number))

    def book(self, kind, name, levels, ms, number):
        return {"topic": f"orderbook.50.{name}", "ts": ms, "type": kind, "data": {"s": name, "b": levels, "a": [], "u": number}, "cts": ms}

    def trade(self, name, it):
        return {"i": str(it.id), "T": it.ms, "p": it.price, "v": it.size, "S": "Buy", "s": name, "BT": False}

    def trade_messages(self, name, items):
        return [{"topic": f"publicTrade.{name}", "ts": now_ms(), "type": "snapshot", "data": items}]

    def update(self, name, it):
        return self.book("delta", name, it.changes, it.ms, it.last)

    def levels_of(self, snapshot):
        return snapshot["data"]["b"]


EXCHANGES = {kind.__name__.lower(): kind for kind in Exchange.__subclasses__()}
