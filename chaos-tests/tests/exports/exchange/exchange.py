"""The connections, the request limit and the controls of an imitated exchange. `formats.py` has each exchange's protocol."""

import asyncio
import collections
import contextlib
import copy
import itertools
import json
import random
import time
from collections.abc import Callable

from aiohttp import WSMessage, WSMsgType, web
from audit import audit
from ledger import judge
from market import Clock, Symbol, now_ms
from tables import judge_dataset

TICK_S = 0.1
BAN_S = 120
AUDIT_WAIT_S = 5
# An attempt to connect may wait for this many ticks until it is seen. Ticks take longer when this process gets no CPU time.
ACCEPTING_TICKS = 5
TICKS_PER_SECOND = round(1 / TICK_S)


def compact(value):
    return value if isinstance(value, str) else json.dumps(value, separators=(",", ":"))


class Connection:
    def __init__(self, request, delay_s):
        self.request, self.delay_s = request, delay_s
        self.topics = set()
        # Each function returns a heartbeat that the connection gets every second.
        self.heartbeats: list[Callable[[], object]] = []
        self.received = []
        self.queue = asyncio.Queue()

    def send(self, message):
        """Bytes are sent as a pong."""
        self.queue.put_nowait((time.monotonic() + self.delay_s, message if isinstance(message, bytes) else compact(message)))


class Exchange:
    spelling = "{}USDT"
    paths = ("/",)
    # The weight that one address may use within a number of seconds, wherever they begin.
    limit = (600, 60)
    messages_per_second = None
    # The attempts to connect that one address may make within a number of seconds, and for how long more get it banned.
    connection_limit: tuple[int, int]
    connection_ban_s = 0
    # How much later than the feed the archive dates a trade.
    archive_late_us = 0

    def __init__(self, options):
        self.options = options
        self.random = random.Random(1)
        Clock.ahead_ms = 60_000 if options.breaks == "clock" else 0
        names = [self.spelling.format(f"C{n:04}") for n in range(options.symbols)]
        self.symbols = {name: Symbol(name, self.random, options.levels) for name in names}
        self.connections = set()
        self.accepts = lambda request: True
        self.spent = collections.deque()
        self.blocked_until = 0
        self.delay_s = options.round_trip_ms / 2000
        self.attempts = collections.deque()
        self.ticks = collections.deque([time.monotonic()], maxlen=ACCEPTING_TICKS)
        self.banned_until = 0
        self.up_ms = 0
        self.requests = collections.Counter()
        self.violations = []
        self.audits: dict[str, asyncio.Task[object]] = {}
        # Each message as the topic must have it, with its trade or update.
        self.sent = {}

    async def run(self):
        """Every `--busy-every`th symbol is busy. Half of the others have a message now and then, and half never."""
        for tick in itertools.count():
            await asyncio.sleep(TICK_S)
            self.ticks.append(time.monotonic())
            symbols = list(self.symbols.values())
            if tick % TICKS_PER_SECOND == 0:
                self.send_heartbeats()
            rare = [self.random.choice(symbols[1::2])] if tick % 5 == 0 else []
            for symbol in (it for it in symbols[:: self.options.busy_every] + rare if it.is_listed):
                if self.random.random() < 0.5:
                    self.publish_update(symbol, symbol.update())
                else:
                    if self.options.breaks == "numbers":
                        symbol.trade()
                    trades = [symbol.trade() for _ in range(self.random.choice([1, 1, 2]))]
                    items = [self.trade(symbol.name, trade) for trade in trades]
                    self.sent.update(zip(map(compact, items), trades, strict=True))
                    for message in self.trade_messages(symbol.name, items):
                        self.publish(("trades", symbol.name), message)

    def listed(self) -> list[str]:
        return [name for name, symbol in self.symbols.items() if symbol.is_listed]

    def archived(self, name: str) -> Symbol:
        """An archive knows no delisted symbol."""
        if not self.symbols[name].is_listed:
            raise web.HTTPBadRequest(text='{"code":-1121,"msg":"Invalid symbol."}')
        symbol = self.symbols[name]
        if self.options.breaks == "archive":
            symbol = copy.copy(symbol)
            symbol.trades = [trade._replace(price="1.00") for trade in symbol.trades]
        return symbol

    def add_symbol(self) -> None:
        name = self.spelling.format(f"C{len(self.symbols):04}")
        self.symbols[name] = Symbol(name, self.random, self.options.levels)
        self.symbols[name].listed_ms = now_ms()

    def send_heartbeats(self) -> None:
        for connection in self.connections:
            for heartbeat in connection.heartbeats:
                connection.send(heartbeat())

    def trade_messages(self, name, items):
        return items

    def publish_update(self, symbol, update):
        message = compact(self.update(symbol.name, update))
        self.sent[message] = update
        self.publish(("book", symbol.name), message)

    def publish(self, topic, message):
        for connection in self.connections:
            if topic in connection.topics:
                own = f',"connection":{id(connection)}}}' if self.options.breaks == "copies" else "}"
                connection.send(self.wrapped(connection, topic, compact(message)[:-1] + own))

    def wrapped(self, connection, topic, message):
        return message

    def greet(self, connection):
        """Most exchanges wait for the client."""

    def send_snapshot(self, connection: Connection, message: object) -> None:
        self.requests["snapshots"] += 1
        if self.options.breaks != "snapshots":
            connection.send(message)

    def count_attempt(self) -> None:
        """An attempt counts even while the exchange is down."""
        now, (limit, seconds) = time.monotonic(), self.options.connections or self.connection_limit
        while self.attempts and self.attempts[0] <= now - seconds:
            self.attempts.popleft()
        self.attempts.append(self.ticks[0])
        self.requests["longest accepting ms"] = max(self.requests["longest accepting ms"], round((now - self.ticks[0]) * 1000))
        self.requests["connections"] += 1
        self.requests["most connections"] = max(self.requests["most connections"], len(self.attempts))
        if len(self.attempts) > limit:
            self.violations.append(f"{len(self.attempts)} attempts to connect in {seconds} s")
            self.banned_until = now + self.connection_ban_s
        if now <= self.banned_until:
            raise web.HTTPTooManyRequests()

    def receive(self, connection: Connection, message: WSMessage) -> None:
        if message.type == WSMsgType.PING:
            connection.send(bytes(message.data))
        elif message.type == WSMsgType.TEXT:
            self.requests["subscriptions"] += '"subscribe"' in message.data
            try:
                self.answer(connection, json.loads(message.data) if message.data[0] == "{" else message.data)
            except (AssertionError, KeyError) as error:
                self.violations.append(f"{error!r} in a message")

    async def socket(self, request):
        socket, connection = web.WebSocketResponse(compress=False, autoping=False), Connection(request, self.delay_s)
        self.count_attempt()
        # TCP, TLS and the upgrade take a round trip each.
        await asyncio.sleep(6 * self.delay_s)
        if not self.accepts(request):
            raise web.HTTPServiceUnavailable()
        await socket.prepare(request)

        async def write():
            with contextlib.suppress(ConnectionError):
                while True:
                    at, message = await connection.queue.get()
                    if at > time.monotonic():
                        await asyncio.sleep(at - time.monotonic())
                    await (socket.pong(message) if isinstance(message, bytes) else socket.send_str(message))

        writing = asyncio.create_task(write())
        self.connections.add(connection)
        self.greet(connection)
        try:
            async for message in socket:
                if message.type == WSMsgType.TEXT:
                    now = time.monotonic()
                    connection.received = [at for at in connection.received if at > now - 1] + [now]
                    assert len(connection.received) <= (self.messages_per_second or float("inf")), "too many messages"
                asyncio.get_running_loop().call_later(self.delay_s, self.receive, connection, message)
        except AssertionError as error:
            self.violations.append(f"{error!r} in a message")
        finally:
            self.connections.discard(connection)
            writing.cancel()
        return socket

    def spend(self, kind, weight=1):
        """A request over the limit gets 429, and one that ignores its Retry-After gets the address banned."""
        self.requests[kind] += 1
        if self.options.forbidden and kind != "symbols":
            raise web.HTTPForbidden()
        now, seconds = time.monotonic(), self.options.window or self.limit[1]
        self.spent.append((now, weight))
        while self.spent[0][0] <= now - seconds:
            self.spent.popleft()
        used = sum(weight for _, weight in self.spent)
        self.requests["most weight"] = max(self.requests["most weight"], used)
        if now < self.blocked_until or used > self.limit[0] * seconds / self.limit[1]:
            status, pause = (418, BAN_S) if now < self.blocked_until else (429, seconds)
            self.blocked_until = now + pause
            self.violations.append(f"{status} for {kind} at a weight of {used}, at the Unix time {time.time():.1f}")
            refusal = web.HTTPTooManyRequests(headers={"Retry-After": str(pause)}, text='{"code":-1003,"msg":"Too much request weight"}')
            refusal.set_status(status)
            raise refusal

    def endpoint(self, answer):
        async def handle(request):
            await asyncio.sleep(self.delay_s)
            if self.options.breaks == "country":
                raise web.HTTPUnavailableForLegalReasons(link=None)
            if not self.accepts(request) and not self.connections:
                raise web.HTTPServiceUnavailable()
            try:
                response = web.json_response(answer({**request.query, **request.match_info}), dumps=compact)
            except (AssertionError, KeyError, ValueError) as error:
                self.violations.append(f"{error!r} in {request.path_qs}")
                raise web.HTTPBadRequest() from error
            response.enable_compression()
            await asyncio.sleep(self.delay_s)
            return response

        return handle

    async def audit_result(self, file: str, check: Callable[[], object]) -> object:
        """Returns None while the audit is running. The audit of a whole market takes longer than a client waits for an answer."""
        if file not in self.audits:
            self.audits[file] = asyncio.create_task(asyncio.to_thread(check))
        done, _ = await asyncio.wait([self.audits[file]], timeout=AUDIT_WAIT_S)
        return self.audits.pop(file).result() if done else None

    async def control(self, request):
        match request.match_info["command"]:
            case "down":
                self.accepts = lambda request: False
                for connection in self.connections:
                    if connection.request.transport:
                        connection.request.transport.abort()
            case "up":
                self.accepts, self.up_ms = lambda request: True, now_ms()
            case "up-for-secondary":
                self.accepts = lambda request: "secondary" in request.query
            case "allow":
                self.options.forbidden = False
            case "restart-numbers":
                for symbol in self.symbols.values():
                    symbol.number = 1
            case "update-all":
                for symbol in self.symbols.values():
                    self.publish_update(symbol, symbol.update([[price, "7"] for price, _ in symbol.levels(1)]))
            case "crash":
                symbol = next(iter(self.symbols.values()))
                self.publish_update(symbol, symbol.update([[price, "0"] for price, _ in symbol.levels(1100)]))
            case "refuse":
                self.accepts = lambda request: False
            case "list":
                self.add_symbol()
            case "delist":
                self.symbols[request.query["symbol"]].is_listed = False
            case "clock":
                Clock.ahead_ms = int(request.query["ahead_ms"])
            case "judge":
                return web.json_response(await asyncio.to_thread(judge, self, request.query))
            case "audit":
                return web.json_response(await self.audit_result(request.query["file"], lambda: audit(self, request.query["file"])))
            case "dataset":
                return web.json_response(await self.audit_result(request.query["directory"], lambda: judge_dataset(self, request.query)))
        symbols = {"listed": self.listed(), "symbols": list(self.symbols)}
        return web.json_response({"requests": self.requests, "violations": self.violations[:10], **symbols})

    async def listen(self):
        application = web.Application()
        application.add_routes([web.get(path, self.socket) for path in self.paths])
        application.add_routes([web.get(path, self.endpoint(answer)) for path, answer in self.endpoints().items()])
        application.add_routes([web.post("/control/{command}", self.control)])
        runner = web.AppRunner(application, access_log=None)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        return runner.addresses[0][1]
