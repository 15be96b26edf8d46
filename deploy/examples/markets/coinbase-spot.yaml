# The trades and order books of all products of Coinbase Exchange.
name: coinbase-spot-trades
config:
  connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
  websocket.url: wss://ws-feed.exchange.coinbase.com
  kafka.topic: coinbase-spot
  twinfeed.market.name: coinbase-spot
  twinfeed.market.symbols.url: https://api.exchange.coinbase.com/products
  twinfeed.market.symbols.refresh.ms: 180000
  twinfeed.market.symbols.field: /id
  twinfeed.market.symbols.match: /status=online

  # An address may open 8 connections a second.
  twinfeed.host.connections.max: 8
  twinfeed.host.connections.window.ms: 1000
  websocket.reconnect.backoff.max.ms: 5000

  twinfeed.websocket.messages.per.second: 8
  twinfeed.websocket.subscription.ack.match: /type=subscriptions
  twinfeed.websocket.subscription.reject.match: /type=error
  twinfeed.websocket.subscription.reject.action: skip
  twinfeed.symbol.field: /product_id
  twinfeed.symbol.key: true
  twinfeed.timestamp.field: /time

  twinfeed.market.symbols.per.connection: 200
  # These save storage and CPU time. Records arrive up to 0.3 s late, and their receive times are late by up to 25 ms.
  producer.override.compression.type: zstd
  producer.override.compression.zstd.level: 1
  twinfeed.commit.interval.ms: 250
  twinfeed.websocket.read.interval.ms: 25
  twinfeed.symbols.subscribe: '{"type":"subscribe","product_ids":{symbols},"channels":["matches","heartbeat"]}'
  twinfeed.symbols.per.message: 50
  twinfeed.symbols.unanswered.max: 4
  # Each product has a heartbeat every second. One product's cannot serve all connectors, because it allows only ten subscriptions.
  twinfeed.websocket.ignore.match: /type=heartbeat || /type=last_match
  twinfeed.websocket.ignore.resets.idle: true
  twinfeed.websocket.idle.timeout.ms: 15000
  twinfeed.dedup.mode: sequence
  twinfeed.dedup.sequence.field: /trade_id
  twinfeed.dedup.sequence.by: /product_id

  # The limit is 10 requests a second. A filled trade lacks the ids of the orders and the sequence number.
  twinfeed.host.weight.per.minute: 600
  twinfeed.backfill.url: https://api.exchange.coinbase.com/products/{channel}/trades?after={to_exclusive}&limit=1000
  twinfeed.backfill.latest.url: https://api.exchange.coinbase.com/products/{channel}/trades?limit=1000
  twinfeed.backfill.message: '{"type":"match","trade_id":{{/trade_id}},"side":{{/side}},"size":{{/size}},"price":{{/price}},"product_id":"{channel}","time":{{/time}}}'
---
name: coinbase-spot-books
config:
  connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
  websocket.url: wss://ws-feed.exchange.coinbase.com
  kafka.topic: coinbase-spot
  twinfeed.market.name: coinbase-spot
  twinfeed.market.symbols.url: https://api.exchange.coinbase.com/products
  twinfeed.market.symbols.refresh.ms: 180000
  twinfeed.market.symbols.field: /id
  twinfeed.market.symbols.match: /status=online

  twinfeed.host.connections.max: 8
  twinfeed.host.connections.window.ms: 1000
  websocket.reconnect.backoff.max.ms: 5000

  twinfeed.websocket.messages.per.second: 8
  twinfeed.websocket.subscription.ack.match: /type=subscriptions
  twinfeed.websocket.subscription.reject.match: /type=error
  twinfeed.websocket.subscription.reject.action: skip
  twinfeed.symbol.field: /product_id
  twinfeed.symbol.key: true
  twinfeed.timestamp.field: /time

  twinfeed.market.symbols.per.connection: 25
  producer.override.compression.type: zstd
  producer.override.compression.zstd.level: 1
  twinfeed.commit.interval.ms: 250
  twinfeed.websocket.read.interval.ms: 25
  twinfeed.symbols.subscribe: '{"type":"subscribe","product_ids":{symbols},"channels":["level2_batch","heartbeat"]}'
  twinfeed.symbols.per.message: 25
  twinfeed.websocket.ignore.match: /type=heartbeat
  twinfeed.websocket.ignore.resets.idle: true
  twinfeed.websocket.idle.timeout.ms: 15000
  twinfeed.snapshot.match: /type=snapshot
  twinfeed.snapshot.interval.ms: 3600000

  # A snapshot has the whole book, which can take several megabytes. Raise the topic's max.message.bytes to this size too.
  twinfeed.websocket.message.bytes.max: 16777216
