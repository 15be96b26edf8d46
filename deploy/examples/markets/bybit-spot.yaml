# The trades and order books of all spot symbols of Bybit. Its API has only the last 60 trades, so a gap stays a gap.
# Bybit answers 403 to addresses in the US and in mainland China. In the US, use coinbase-spot or kraken-spot.
name: bybit-spot-trades
config:
  connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
  websocket.url: wss://stream.bybit.com/v5/public/spot
  kafka.topic: bybit-spot
  twinfeed.market.name: bybit-spot
  twinfeed.market.symbols.url: https://api.bybit.com/v5/market/instruments-info?category=spot
  twinfeed.market.symbols.refresh.ms: 180000
  twinfeed.market.symbols.list: /result/list
  twinfeed.market.symbols.field: /symbol
  twinfeed.market.symbols.match: /status=Trading
  twinfeed.market.symbols.per.connection: 100
  # These save storage and CPU time. Records arrive up to 0.3 s late, and their receive times are late by up to 25 ms.
  producer.override.compression.type: zstd
  producer.override.compression.zstd.level: 1
  twinfeed.commit.interval.ms: 250
  twinfeed.websocket.read.interval.ms: 25

  # An address may open 500 connections in five minutes.
  twinfeed.host.connections.max: 500
  twinfeed.host.connections.window.ms: 300000
  websocket.reconnect.backoff.max.ms: 5000

  # A message may subscribe to 10 topics.
  twinfeed.symbols.subscribe: '{"op":"subscribe","args":{symbols}}'
  twinfeed.symbols.per.message: 10
  twinfeed.symbols.unanswered.max: 10
  twinfeed.websocket.messages.per.second: 20
  twinfeed.websocket.subscription.ack.match: /success=true && /op=subscribe
  twinfeed.websocket.subscription.reject.match: /success=false
  twinfeed.websocket.subscription.reject.action: skip
  twinfeed.websocket.ping.message: '{"op":"ping"}'
  twinfeed.websocket.ping.message.interval.ms: 20000
  twinfeed.websocket.pong.match: /op=pong || /op=ping && /ret_msg=pong
  twinfeed.symbol.key: true

  # Bybit has no heartbeat, and a connector's symbols may all be quiet. The candle of BTCUSDT comes every 1 to 60 s, and is not written.
  websocket.subscription.message: '{"op":"subscribe","args":["kline.1.BTCUSDT"]}'
  twinfeed.websocket.ignore.match: /topic=kline.1.BTCUSDT
  twinfeed.websocket.ignore.resets.idle: true
  twinfeed.websocket.idle.timeout.ms: 150000

  twinfeed.symbols.items: '["publicTrade.{symbol}"]'
  twinfeed.split: true
  twinfeed.split.field: /data
  twinfeed.symbol.field: /s
  twinfeed.timestamp.field: /T
  twinfeed.dedup.mode: distinct
  twinfeed.dedup.fields.include: /s,/i
---
name: bybit-spot-books
config:
  connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
  websocket.url: wss://stream.bybit.com/v5/public/spot
  kafka.topic: bybit-spot
  twinfeed.market.name: bybit-spot
  twinfeed.market.symbols.url: https://api.bybit.com/v5/market/instruments-info?category=spot
  twinfeed.market.symbols.refresh.ms: 180000
  twinfeed.market.symbols.list: /result/list
  twinfeed.market.symbols.field: /symbol
  twinfeed.market.symbols.match: /status=Trading
  twinfeed.market.symbols.per.connection: 100
  producer.override.compression.type: zstd
  producer.override.compression.zstd.level: 1
  twinfeed.commit.interval.ms: 250
  twinfeed.websocket.read.interval.ms: 25

  twinfeed.host.connections.max: 500
  twinfeed.host.connections.window.ms: 300000
  websocket.reconnect.backoff.max.ms: 5000

  # A message may subscribe to 10 topics.
  twinfeed.symbols.subscribe: '{"op":"subscribe","args":{symbols}}'
  twinfeed.symbols.per.message: 10
  twinfeed.symbols.unanswered.max: 10
  twinfeed.websocket.messages.per.second: 20
  twinfeed.websocket.subscription.ack.match: /success=true && /op=subscribe
  twinfeed.websocket.subscription.reject.match: /success=false
  twinfeed.websocket.subscription.reject.action: skip
  twinfeed.websocket.ping.message: '{"op":"ping"}'
  twinfeed.websocket.ping.message.interval.ms: 20000
  twinfeed.websocket.pong.match: /op=pong || /op=ping && /ret_msg=pong
  twinfeed.symbol.key: true

  # Bybit has no heartbeat, and a connector's symbols may all be quiet. The candle of BTCUSDT comes every 1 to 60 s, and is not written.
  websocket.subscription.message: '{"op":"subscribe","args":["kline.1.BTCUSDT"]}'
  twinfeed.websocket.ignore.match: /topic=kline.1.BTCUSDT
  twinfeed.websocket.ignore.resets.idle: true
  twinfeed.websocket.idle.timeout.ms: 150000

  twinfeed.symbols.items: '["orderbook.50.{symbol}"]'
  twinfeed.symbol.field: /data/s
  twinfeed.timestamp.field: /ts
  twinfeed.snapshot.match: /type=snapshot
  twinfeed.snapshot.interval.ms: 3600000
