"""The prediction markets Kalshi and Polymarket."""

import base64
import itertools
import time

from aiohttp import web
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from exchange_venues import PathVenue, member, milliseconds
from signed_venues import PingDeadline, is_recent
from venue import FIRST_ID, compact


class Kalshi(PathVenue):
    """An upgrade that is signed with RSA-PSS. Each connection numbers its subscription and its messages in its own way."""

    name = "kalshi"
    paths = ("/trade-api/ws/v2",)
    key_id = "a952bcbe-ec3b-4b5b-b8f9-11dae589608c"
    private_key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
    # Kalshi hands out keys in the format of PKCS #1.
    pem = private_key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    )
    secrets = {"TWINFEED_SECRET_KALSHI_KEY_ID": key_id, "TWINFEED_SECRET_KALSHI_PRIVATE_KEY": pem.decode()}
    probe = {"path": paths[0], "messages": [compact({"id": 1, "cmd": "subscribe", "params": {"channels": ["trade"]}})]}
    needs_login = True

    def is_signed(self, request):
        key_id, timestamp, signature = (request.headers.get(f"KALSHI-ACCESS-{name}", "") for name in ("KEY", "TIMESTAMP", "SIGNATURE"))
        pss = padding.PSS(mgf=padding.MGF1(hashes.SHA256()), salt_length=padding.PSS.DIGEST_LENGTH)
        try:
            message = f"{timestamp}GET{request.path}".encode()
            self.private_key.public_key().verify(base64.b64decode(signature, validate=True), message, pss, hashes.SHA256())
        except (InvalidSignature, ValueError):
            return False
        return key_id == self.key_id and is_recent(timestamp, per_second=1000)

    async def admit(self, request):
        await super().admit(request)
        if not self.is_signed(request):
            raise self.refuse_request("invalid signature", web.HTTPUnauthorized(text='{"error":{"code":"authentication_error"}}'))

    def trade(self, n):
        prices = {"yes_price_dollars": f"0.{30 + n % 9}0", "no_price_dollars": f"0.{70 - n % 9}0", "count_fp": f"{1 + n % 50}.00"}
        deal = {"trade_id": f"d91bc706-ee49-470d-82d8-abc{FIRST_ID + n}", "market_ticker": "KXHIGHNY-27JAN05-B41.5", **prices}
        return deal | {"taker_side": ("yes", "no")[n % 2], "ts": int(self.times[n]), "ts_ms": milliseconds(self.times[n])}

    async def serve(self, connection):
        sid, numbers = connection.number, itertools.count(1)
        async for message in connection.messages():
            if member(message, "cmd") != "subscribe" or member(message, "params", "channels") != ["trade"]:
                error = {"id": member(message, "id"), "type": "error", "msg": {"code": 5, "msg": "Unknown command"}}
                return await connection.refuse(f"invalid command {message}", error)
            await connection.send({"id": message.get("id"), "type": "subscribed", "msg": {"channel": "trade", "sid": sid}})
            connection.subscribe(lambda n: connection.send({"type": "trade", "sid": sid, "seq": next(numbers), "msg": self.trade(n)}))


class Polymarket(PathVenue):
    """No acknowledgement: a list of books answers the subscription. Every connection also gets a book after each trade."""

    name = "polymarket"
    paths = ("/ws/market",)
    token, market = "TOKEN_ID", "0x" + "5f65" * 16
    probe = {"path": paths[0], "messages": [compact({"type": "market", "assets_ids": [token]})]}
    ping_seconds_max = 15

    def book(self, n, seconds):
        levels = {"bids": [{"price": "0.48", "size": str(30 + n)}], "asks": [{"price": "0.52", "size": "25"}]}
        head = {"market": self.market, "asset_id": self.token, "timestamp": str(milliseconds(seconds)), "hash": f"b00c{n:x}"}
        return head | levels | {"event_type": "book"}

    def event(self, n):
        head = {"market": self.market, "timestamp": str(milliseconds(self.times[n]))}
        deal = {"asset_id": self.token, "price": "0.48", "size": str(31 + n), "side": "BUY"}
        if n % 10 == 0:
            return head | deal | {"transaction_hash": f"0xabc{FIRST_ID + n}", "event_type": "last_trade_price"}
        return head | {"price_changes": [deal | {"hash": f"abc{FIRST_ID + n}"}], "event_type": "price_change"}

    async def serve(self, connection):
        async def deliver(n):
            await connection.send(self.event(n))
            if n % 10 == 0:
                await connection.send(self.book(n + 1, self.times[n]))

        deadline = PingDeadline(connection, self.ping_seconds_max)
        async for message in connection.messages():
            if message == "PING":
                deadline.extend()
                await connection.send("PONG")
            elif connection.is_subscribed or member(message, "type") != "market" or message.get("assets_ids") != [self.token]:
                return await connection.refuse(f"invalid operation {message}", "INVALID OPERATION")
            else:
                first = self.events
                await connection.publish([self.book(first, time.time())])
                connection.subscribe(deliver, first)
