-- OKX spot.
CREATE OR REPLACE MACRO exchange_name() AS 'okex';

CREATE OR REPLACE MACRO is_trade(payload) AS json_exists(payload, 'tradeId');
CREATE OR REPLACE MACRO trade_of(payload) AS {
    'id': payload ->> 'tradeId', 'side': payload ->> 'side', 'price': payload ->> 'px', 'amount': payload ->> 'sz', 'time': NULL::BIGINT};

CREATE OR REPLACE MACRO is_update(payload) AS (payload ->> 'action') = 'update';
CREATE OR REPLACE MACRO levels_of(payload) AS list_concat(
    side_levels('bid', payload -> '$.data[0].bids'), side_levels('ask', payload -> '$.data[0].asks'));
