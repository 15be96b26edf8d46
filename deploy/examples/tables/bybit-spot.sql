-- Bybit spot.
CREATE OR REPLACE MACRO exchange_name() AS 'bybit-spot';

CREATE OR REPLACE MACRO is_trade(payload) AS json_exists(payload, 'i') AND json_exists(payload, 'S');
CREATE OR REPLACE MACRO trade_of(payload) AS {
    'id': payload ->> 'i', 'side': lower(payload ->> 'S'), 'price': payload ->> 'p', 'amount': payload ->> 'v', 'time': NULL::BIGINT};

CREATE OR REPLACE MACRO is_update(payload) AS (payload ->> 'type') = 'delta';
CREATE OR REPLACE MACRO levels_of(payload) AS list_concat(
    side_levels('bid', payload -> '$.data.b'), side_levels('ask', payload -> '$.data.a'));
