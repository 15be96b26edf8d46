"""Imitations of aisstream.io and Home Assistant."""

import asyncio
from datetime import UTC, datetime

from aiohttp import web
from venue import FIRST_ID, Venue, compact


async def require_within(connection, seconds, is_done, why):
    await asyncio.sleep(seconds)
    if not is_done():
        await connection.refuse(why)


def is_pair(value, is_element):
    return isinstance(value, list) and len(value) == 2 and all(map(is_element, value))


def is_box(value):
    return is_pair(value, lambda corner: is_pair(corner, lambda degrees: isinstance(degrees, int | float)))


class AisStream(Venue):
    """Expects a subscription with the API key within 3 s, and sends JSON in binary frames."""

    name = "aisstream"
    secrets = {"TWINFEED_SECRET_AISSTREAM_KEY": "aisstream-api-key"}
    probe = {"path": "/v0/stream", "messages": ['{"BoundingBoxes":[[[50,0],[54,6]]]}']}
    needs_login = True
    compresses = True
    latitude, longitude = 51.95, 4.05

    async def admit(self, request):
        if request.path != "/v0/stream":
            raise self.refuse_request(f"unknown path {request.path}", web.HTTPNotFound())
        if len(self.connections) >= 3:
            raise web.HTTPTooManyRequests()

    async def serve(self, connection):
        connection.start(require_within(connection, 3, lambda: connection.is_subscribed, "no subscription within 3 s"))
        subscription = {}

        async def deliver(n):
            if self.is_wanted(subscription):
                await connection.send(compact(self.report(n)).encode())

        async for message in connection.messages():
            subscription = message if isinstance(message, dict) else {}
            boxes = subscription.get("BoundingBoxes")
            if not isinstance(boxes, list) or not boxes or not all(map(is_box, boxes)):
                return await connection.refuse("malformed subscription", b'{"error":"Subscription Object Is Malformed"}')
            if subscription.get("APIKey") not in self.secrets.values():
                return await connection.refuse("wrong API key", b'{"error":"Api Key Is Not Valid"}')
            confirmation = {"MessageType": "SubscriptionConfirmation", "Message": {"CompressionEnabled": bool(connection.socket.compress)}}
            await connection.send(compact(confirmation).encode())
            if not connection.is_subscribed:
                connection.subscribe(deliver)

    def is_wanted(self, subscription):
        return "PositionReport" in subscription.get("FilterMessageTypes", ["PositionReport"]) and any(
            min(a[0], b[0]) <= self.latitude <= max(a[0], b[0]) and min(a[1], b[1]) <= self.longitude <= max(a[1], b[1])
            for a, b in subscription["BoundingBoxes"]
        )

    def report(self, n):
        at = datetime.fromtimestamp(self.times[n], UTC)
        position = {"Latitude": self.latitude, "Longitude": self.longitude}
        report = {"MessageID": 1, "UserID": FIRST_ID + n, "Valid": True, "Cog": n % 360, "Sog": 11.5, "Timestamp": at.second} | position
        ship = {"MMSI": FIRST_ID + n, "ShipName": "ALBATROS", "time_utc": at.strftime("%Y-%m-%d %H:%M:%S.%f +0000 UTC")}
        return {"Message": {"PositionReport": report}, "MessageType": "PositionReport", "MetaData": ship}


class HomeAssistant(Venue):
    """Requires a login first, and then an increasing id in every command, including pings."""

    name = "home-assistant"
    secrets = {"TWINFEED_SECRET_HOME_ASSISTANT_TOKEN": "home-assistant-access-token"}
    probe = {"path": "/api/websocket", "messages": ['{"id":1,"type":"subscribe_events","event_type":"state_changed"}']}
    needs_login = True
    compresses = True
    version = "2025.1.0"

    async def admit(self, request):
        if request.path != "/api/websocket":
            raise self.refuse_request(f"unknown path {request.path}", web.HTTPNotFound())

    async def serve(self, connection):
        connection.last_id = None
        connection.start(require_within(connection, 10, lambda: connection.last_id is not None, "no login within 10 s"))
        await connection.send({"type": "auth_required", "ha_version": self.version})
        async for message in connection.messages():
            handle = self.authenticate if connection.last_id is None else self.run_command
            await handle(connection, message if isinstance(message, dict) else {})

    async def authenticate(self, connection, message):
        if message.get("type") != "auth" or message.keys() != {"type", "access_token"}:
            why = "Auth message incorrectly formatted"
        elif message["access_token"] not in self.secrets.values():
            why = "Invalid access token or password"
        else:
            connection.last_id = 0
            return await connection.send({"type": "auth_ok", "ha_version": self.version})
        await connection.refuse(why, {"type": "auth_invalid", "message": why}, code=1000)

    async def run_command(self, connection, message):
        number, kind = message.get("id"), message.get("type")

        async def fail(code, why):
            self.refusals.append(why)
            await connection.send({"id": number, "type": "result", "success": False, "error": {"code": code, "message": why}})

        async def deliver(n):
            if message.get("event_type", "state_changed") == "state_changed":
                await connection.send({"type": "event", "event": self.state_change(n), "id": number})

        if type(number) is not int or number < 1 or not isinstance(kind, str):
            return await fail("invalid_format", "Message incorrectly formatted.")
        if number <= connection.last_id:
            return await fail("id_reuse", "Identifier values have to increase.")
        if kind not in ("ping", "subscribe_events"):
            return await fail("unknown_command", "Unknown command.")
        connection.last_id = number
        if kind == "ping":
            return await connection.send({"id": number, "type": "pong"})
        await connection.send({"id": number, "type": "result", "success": True, "result": None})
        connection.subscribe(deliver)

    def state_change(self, n):
        at = datetime.fromtimestamp(self.times[n], UTC).isoformat()
        entity = {"entity_id": "sensor.power"}
        states = {"old_state": entity | {"state": str(n)}, "new_state": entity | {"state": str(n + 1), "last_changed": at}}
        context = {"id": f"context-{FIRST_ID + n}", "parent_id": None, "user_id": None}
        return {"event_type": "state_changed", "data": entity | states, "origin": "LOCAL", "time_fired": at, "context": context}
