# The trades and order books of all spot symbols of Binance.
# Binance answers 451 to addresses in the US, and its hosts for market data have no archive of trades. There, use coinbase-spot or kraken-spot.
name: binance-spot
config:
  connector.class: io.conduktor.connect.websocket.WebSocketSourceConnector
  websocket.url: wss://stream.binance.com:9443/ws
  kafka.topic: binance-spot

  twinfeed.market.symbols.url: https://api.binance.com/api/v3/exchangeInfo?showPermissionSets=false
  twinfeed.market.symbols.refresh.ms: 180000
  twinfeed.market.symbols.list: /symbols
  twinfeed.market.symbols.field: /symbol
  twinfeed.market.symbols.match: /status=TRADING
  twinfeed.market.symbols.per.connection: 200
  # These save storage and CPU time. Records arrive up to 0.3 s late, and their receive times are late by up to 25 ms.
  producer.override.compression.type: zstd
  producer.override.compression.zstd.level: 1
  twinfeed.commit.interval.ms: 250
  twinfeed.websocket.read.interval.ms: 25

  # An address may make 300 attempts to connect in five minutes.
  twinfeed.host.connections.max: 300
  twinfeed.host.connections.window.ms: 300000
  websocket.reconnect.backoff.max.ms: 5000

  # A connection may have 1,024 streams, send 5 messages a second including pongs, and last 24 hours.
  twinfeed.symbols.subscribe: '{"method":"SUBSCRIBE","params":{symbols},"id":{id}}'
  twinfeed.symbols.items: '["{symbol_lower}@trade","{symbol_lower}@depth@100ms"]'
  twinfeed.symbols.per.message: 50
  twinfeed.websocket.messages.per.second: 3
  twinfeed.websocket.subscription.ack.match: /result=null && /id
  twinfeed.websocket.subscription.reject.match: /code && /msg || /error
  twinfeed.websocket.subscription.reject.action: skip
  twinfeed.websocket.renew.match: /e=serverShutdown
  twinfeed.websocket.age.max.ms: 82800000

  # Binance has no heartbeat, and a connector's symbols may all be quiet. The ticker of BTCUSDT comes every second, and is not written.
  websocket.subscription.message: '{"method":"SUBSCRIBE","params":["btcusdt@miniTicker"],"id":0}'
  twinfeed.websocket.ignore.match: /e=24hrMiniTicker
  twinfeed.websocket.ignore.resets.idle: true
  twinfeed.websocket.idle.timeout.ms: 60000

  twinfeed.symbol.field: /s
  twinfeed.symbol.key: true
  twinfeed.timestamp.field: /E
  twinfeed.dedup.mode: sequence
  twinfeed.dedup.sequence.field: /t
  twinfeed.dedup.sequence.by: /s
  twinfeed.gap.numbers.per.symbol: true

  twinfeed.host.weight.per.minute: 6000

  # A book has 1,000 levels on each side. The refresh adds the levels towards which the price has moved.
  twinfeed.snapshot.url: https://api.binance.com/api/v3/depth?symbol={symbol}&limit=1000
  twinfeed.snapshot.weight: 50
  twinfeed.snapshot.interval.ms: 3600000
  twinfeed.snapshot.sequence.field: /lastUpdateId
  twinfeed.snapshot.update.match: /e=depthUpdate
  twinfeed.snapshot.update.first.field: /U
  twinfeed.snapshot.update.sequence.field: /u
  twinfeed.snapshot.message: '{"e":"depthSnapshot","s":"{symbol}","snapshot":{response}}'

  # The archive lacks the time of the event, so a filled trade has the time of the trade in E.
  twinfeed.backfill.url: https://api.binance.com/api/v3/historicalTrades?symbol={channel}&fromId={from}&limit=1000
  twinfeed.backfill.latest.url: https://api.binance.com/api/v3/historicalTrades?symbol={channel}&limit=1000
  twinfeed.backfill.weight: 25
  twinfeed.backfill.match: /e=trade
  twinfeed.backfill.message: '{"e":"trade","E":{{/time}},"s":"{channel}","t":{{/id}},"p":{{/price}},"q":{{/qty}},"T":{{/time}},"m":{{/isBuyerMaker}},"M":{{/isBestMatch}}}'
