-- Binance spot. `m` says that the buyer was the maker, so the taker has sold. `T` is the time of the trade, and `E` that of its message.
CREATE OR REPLACE MACRO exchange_name() AS 'binance';

CREATE OR REPLACE MACRO snapshot_number(payload) AS (payload ->> '$.snapshot.lastUpdateId')::UBIGINT;
CREATE OR REPLACE MACRO previous_number(payload) AS coalesce((payload ->> 'pu')::UBIGINT, (payload ->> 'U')::UBIGINT - 1);
CREATE OR REPLACE MACRO update_number(payload) AS (payload ->> 'u')::UBIGINT;

CREATE OR REPLACE MACRO is_trade(payload) AS (payload ->> 'e') = 'trade';
CREATE OR REPLACE MACRO trade_of(payload) AS {
    'id': payload ->> 't', 'side': if((payload ->> 'm') = 'true', 'sell', 'buy'), 'price': payload ->> 'p', 'amount': payload ->> 'q',
    'time': epoch_us(epoch_ms((payload ->> 'T')::BIGINT))};

CREATE OR REPLACE MACRO is_update(payload) AS (payload ->> 'e') = 'depthUpdate';
CREATE OR REPLACE MACRO levels_of(payload) AS list_concat(
    side_levels('bid', coalesce(payload -> 'b', payload -> '$.snapshot.bids')),
    side_levels('ask', coalesce(payload -> 'a', payload -> '$.snapshot.asks')));
