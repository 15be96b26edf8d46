-- Kraken spot. A trade that release 0.3.0 has filled has the side `b` or `s`.
CREATE OR REPLACE MACRO exchange_name() AS 'kraken';

-- The recipe subscribes to 100 levels. For another depth, first run: SET VARIABLE depth = 1000;
CREATE OR REPLACE MACRO book_depth() AS coalesce(getvariable('depth'), 100);

-- A JSON parser would turn Kraken's numbers into floats, which have only 15 digits.
CREATE OR REPLACE MACRO quoted(payload) AS regexp_replace(payload, '("(?:price|qty)":)\s*([-+.0-9eE]+)', '\1"\2"', 'g');
CREATE OR REPLACE MACRO named_levels(side, levels) AS list_transform(
    coalesce(from_json(levels, '[{"price": "VARCHAR", "qty": "VARCHAR"}]'), []),
    lambda level: {'side': side, 'price': level.price, 'amount': level.qty});

CREATE OR REPLACE MACRO is_trade(payload) AS json_exists(payload, 'trade_id');
CREATE OR REPLACE MACRO trade_of(payload) AS {
    'id': payload ->> 'trade_id', 'side': if(starts_with(payload ->> 'side', 'b'), 'buy', 'sell'),
    'price': quoted(payload) ->> 'price', 'amount': quoted(payload) ->> 'qty', 'time': NULL::BIGINT};

CREATE OR REPLACE MACRO is_update(payload) AS (payload ->> 'channel') = 'book' AND (payload ->> 'type') = 'update';
CREATE OR REPLACE MACRO levels_of(payload) AS list_concat(
    named_levels('bid', quoted(payload) -> '$.data[0].bids'), named_levels('ask', quoted(payload) -> '$.data[0].asks'));
