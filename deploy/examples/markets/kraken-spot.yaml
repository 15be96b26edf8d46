# The trades and order books of all spot pairs of Kraken.
name: kraken-spot-trades
config:
  connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
  websocket.url: wss://ws.kraken.com/v2
  kafka.topic: kraken-spot
  twinfeed.market.name: kraken-spot
  # With assetVersion=1, the REST API names the pairs as the WebSocket does: BTC/USD, and not XXBTZUSD.
  twinfeed.market.symbols.url: https://api.kraken.com/0/public/AssetPairs?assetVersion=1
  twinfeed.market.symbols.refresh.ms: 180000
  twinfeed.market.symbols.list: /result
  twinfeed.market.symbols.per.connection: 200
  # These save storage and CPU time. Records arrive up to 0.3 s late, and their receive times are late by up to 25 ms.
  producer.override.compression.type: zstd
  producer.override.compression.zstd.level: 1
  twinfeed.commit.interval.ms: 250
  twinfeed.websocket.read.interval.ms: 25

  # An address that makes about 150 attempts to connect in ten minutes is banned for ten minutes.
  twinfeed.host.connections.max: 150
  twinfeed.host.connections.window.ms: 600000
  websocket.reconnect.backoff.max.ms: 5000

  twinfeed.websocket.subscribe.after.match: /channel=status
  twinfeed.websocket.subscription.ack.match: /method=subscribe && /success=true
  twinfeed.websocket.subscription.reject.match: /success=false
  twinfeed.websocket.subscription.reject.action: skip
  twinfeed.websocket.ignore.match: /channel=heartbeat || /channel=status
  twinfeed.websocket.ignore.resets.idle: true
  twinfeed.websocket.idle.timeout.ms: 15000
  twinfeed.symbol.key: true

  twinfeed.symbols.subscribe: '{"method":"subscribe","params":{"channel":"trade","symbol":{symbols},"snapshot":false},"req_id":{id}}'
  twinfeed.symbols.per.message: 50
  twinfeed.symbols.unanswered.max: 4
  twinfeed.websocket.messages.per.second: 20
  twinfeed.split: true
  twinfeed.split.field: /data
  twinfeed.symbol.field: /symbol
  twinfeed.timestamp.field: /timestamp
  twinfeed.dedup.mode: sequence
  twinfeed.dedup.sequence.field: /trade_id
  twinfeed.dedup.sequence.by: /symbol

  # The limit is one request a second. The message converts the archive's notation to that of the feed.
  twinfeed.host.weight.per.minute: 60
  twinfeed.backfill.url: https://api.kraken.com/0/public/Trades?pair={symbol}&since={page}&assetVersion=1
  twinfeed.backfill.list: /result/{symbol}
  twinfeed.backfill.page.first: '{from_s}'
  twinfeed.backfill.page.field: /result/last
  twinfeed.backfill.page.size: 1000
  twinfeed.backfill.message: '{"symbol":"{symbol}","side":{{/3 ~ b=buy s=sell}},"price":{{/0 ~ number}},"qty":{{/1 ~ number}},"ord_type":{{/4 ~ l=limit m=market}},"trade_id":{{/6}},"timestamp":{{/2 ~ rfc3339}}}'
---
name: kraken-spot-books
config:
  connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
  websocket.url: wss://ws.kraken.com/v2
  kafka.topic: kraken-spot
  twinfeed.market.name: kraken-spot
  # With assetVersion=1, the REST API names the pairs as the WebSocket does: BTC/USD, and not XXBTZUSD.
  twinfeed.market.symbols.url: https://api.kraken.com/0/public/AssetPairs?assetVersion=1
  twinfeed.market.symbols.refresh.ms: 180000
  twinfeed.market.symbols.list: /result
  twinfeed.market.symbols.per.connection: 200
  producer.override.compression.type: zstd
  producer.override.compression.zstd.level: 1
  twinfeed.commit.interval.ms: 250
  twinfeed.websocket.read.interval.ms: 25

  twinfeed.host.connections.max: 150
  twinfeed.host.connections.window.ms: 600000
  websocket.reconnect.backoff.max.ms: 5000

  twinfeed.websocket.subscribe.after.match: /channel=status
  twinfeed.websocket.subscription.ack.match: /method=subscribe && /success=true
  twinfeed.websocket.subscription.reject.match: /success=false
  twinfeed.websocket.subscription.reject.action: skip
  twinfeed.websocket.ignore.match: /channel=heartbeat || /channel=status
  twinfeed.websocket.ignore.resets.idle: true
  twinfeed.websocket.idle.timeout.ms: 15000
  twinfeed.symbol.key: true

  twinfeed.symbols.subscribe: '{"method":"subscribe","params":{"channel":"book","symbol":{symbols},"depth":100},"req_id":{id}}'
  twinfeed.symbols.per.message: 50
  twinfeed.symbols.unanswered.max: 4
  twinfeed.websocket.messages.per.second: 20
  twinfeed.symbol.field: /data/0/symbol
  twinfeed.timestamp.field: /data/0/timestamp
  twinfeed.snapshot.match: /type=snapshot
  twinfeed.snapshot.interval.ms: 3600000
