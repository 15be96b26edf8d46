-- Coinbase Exchange. A trade's `side` is that of the maker, so the taker has the other side.
CREATE OR REPLACE MACRO exchange_name() AS 'coinbase';

CREATE OR REPLACE MACRO is_trade(payload) AS (payload ->> 'type') = 'match';
CREATE OR REPLACE MACRO trade_of(payload) AS {
    'id': payload ->> 'trade_id', 'side': if((payload ->> 'side') = 'buy', 'sell', 'buy'), 'price': payload ->> 'price',
    'amount': payload ->> 'size', 'time': NULL::BIGINT};

CREATE OR REPLACE MACRO is_update(payload) AS (payload ->> 'type') = 'l2update';
CREATE OR REPLACE MACRO levels_of(payload) AS list_concat(
    side_levels('bid', payload -> 'bids'), side_levels('ask', payload -> 'asks'),
    list_transform(
        coalesce(from_json(payload -> 'changes', '[["VARCHAR"]]'), []),
        lambda change: {'side': if(change[1] = 'buy', 'bid', 'ask'), 'price': change[2], 'amount': change[3]}));
