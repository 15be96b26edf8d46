-- The test venue of `twinfeed feed market`. Its trades have no side.
CREATE OR REPLACE MACRO exchange_name() AS 'test-market';

CREATE OR REPLACE MACRO snapshot_number(payload) AS (payload ->> '$.snapshot.lastUpdateId')::UBIGINT;
CREATE OR REPLACE MACRO previous_number(payload) AS (payload ->> 'U')::UBIGINT - 1;
CREATE OR REPLACE MACRO update_number(payload) AS (payload ->> 'u')::UBIGINT;

CREATE OR REPLACE MACRO is_trade(payload) AS (payload ->> 'e') = 'trade';
CREATE OR REPLACE MACRO trade_of(payload) AS {
    'id': payload ->> 't', 'side': 'unknown', 'price': payload ->> 'p', 'amount': payload ->> 'q', 'time': NULL::BIGINT};

CREATE OR REPLACE MACRO is_update(payload) AS (payload ->> 'e') = 'depth';
CREATE OR REPLACE MACRO levels_of(payload) AS list_concat(
    side_levels('bid', coalesce(payload -> 'b', payload -> '$.snapshot.bids')),
    side_levels('ask', coalesce(payload -> 'a', payload -> '$.snapshot.asks')));
