# The trades and order books of all spot instruments of OKX. Regional accounts use other hosts.
name: okx-spot-trades
config:
  connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
  websocket.url: wss://ws.okx.com/ws/v5/business
  kafka.topic: okx-spot
  twinfeed.market.name: okx-spot
  twinfeed.market.symbols.url: https://www.okx.com/api/v5/public/instruments?instType=SPOT
  twinfeed.market.symbols.refresh.ms: 180000
  twinfeed.market.symbols.list: /data
  twinfeed.market.symbols.field: /instId
  twinfeed.market.symbols.match: /state=live

  # An address may open 3 connections a second.
  twinfeed.host.connections.max: 3
  twinfeed.host.connections.window.ms: 1000
  websocket.reconnect.backoff.max.ms: 5000

  twinfeed.websocket.subscription.ack.match: /event=subscribe
  twinfeed.websocket.subscription.reject.match: /event=error
  twinfeed.websocket.subscription.reject.action: skip
  twinfeed.websocket.renew.match: /event=notice && /code=64008
  twinfeed.websocket.ping.message: ping
  twinfeed.websocket.ping.message.interval.ms: 20000
  twinfeed.websocket.pong.match: =pong
  twinfeed.symbol.key: true

  # Trades have no heartbeat, and a connector's symbols may all be quiet. The candle of BTC-USDT comes up to once a second, and is not written.
  websocket.subscription.message: '{"op":"subscribe","args":[{"channel":"candle1m","instId":"BTC-USDT"}]}'
  twinfeed.websocket.ignore.match: /arg/channel=candle1m
  twinfeed.websocket.ignore.resets.idle: true
  twinfeed.websocket.idle.timeout.ms: 120000

  # The channel trades-all has each trade by itself. A connection may subscribe 480 times in an hour.
  twinfeed.market.symbols.per.connection: 200
  # These save storage and CPU time. Records arrive up to 0.3 s late, and their receive times are late by up to 25 ms.
  producer.override.compression.type: zstd
  producer.override.compression.zstd.level: 1
  twinfeed.commit.interval.ms: 250
  twinfeed.websocket.read.interval.ms: 25
  twinfeed.symbols.subscribe: '{"op":"subscribe","args":{symbols}}'
  twinfeed.symbols.items: '[{"channel":"trades-all","instId":"{symbol}"}]'
  twinfeed.symbols.per.message: 100
  twinfeed.symbols.unanswered.max: 2
  twinfeed.split: true
  twinfeed.split.field: /data
  twinfeed.symbol.field: /instId
  twinfeed.timestamp.field: /ts
  twinfeed.dedup.mode: sequence
  twinfeed.dedup.sequence.field: /tradeId
  twinfeed.dedup.sequence.by: /instId

  # The limit is 20 requests in two seconds. So short a time needs a wider margin for requests that arrive unevenly.
  twinfeed.host.weight.per.minute: 480
  twinfeed.backfill.url: https://www.okx.com/api/v5/market/history-trades?instId={channel}&after={to_exclusive}
  twinfeed.backfill.latest.url: https://www.okx.com/api/v5/market/history-trades?instId={channel}
  twinfeed.backfill.success.match: /code=0
  twinfeed.backfill.list: /data
---
name: okx-spot-books
config:
  connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
  websocket.url: wss://ws.okx.com/ws/v5/public
  kafka.topic: okx-spot
  twinfeed.market.name: okx-spot
  twinfeed.market.symbols.url: https://www.okx.com/api/v5/public/instruments?instType=SPOT
  twinfeed.market.symbols.refresh.ms: 180000
  twinfeed.market.symbols.list: /data
  twinfeed.market.symbols.field: /instId
  twinfeed.market.symbols.match: /state=live

  twinfeed.host.connections.max: 3
  twinfeed.host.connections.window.ms: 1000
  websocket.reconnect.backoff.max.ms: 5000

  twinfeed.websocket.subscription.ack.match: /event=subscribe
  twinfeed.websocket.subscription.reject.match: /event=error
  twinfeed.websocket.subscription.reject.action: skip
  twinfeed.websocket.renew.match: /event=notice && /code=64008
  twinfeed.websocket.ping.message: ping
  twinfeed.websocket.ping.message.interval.ms: 20000
  twinfeed.websocket.pong.match: =pong
  twinfeed.symbol.key: true

  # A book that does not change gets an empty update after about 60 s.
  twinfeed.websocket.idle.timeout.ms: 200000

  # OKX recommends fewer than 30 books on a connection.
  twinfeed.market.symbols.per.connection: 25
  producer.override.compression.type: zstd
  producer.override.compression.zstd.level: 1
  twinfeed.commit.interval.ms: 250
  twinfeed.websocket.read.interval.ms: 25
  twinfeed.symbols.subscribe: '{"op":"subscribe","args":{symbols}}'
  twinfeed.symbols.items: '[{"channel":"books","instId":"{symbol}"}]'
  twinfeed.symbols.per.message: 25
  twinfeed.symbols.unanswered.max: 2
  twinfeed.symbol.field: /arg/instId
  twinfeed.timestamp.field: /data/0/ts
  twinfeed.snapshot.match: /action=snapshot
  twinfeed.snapshot.interval.ms: 3600000
