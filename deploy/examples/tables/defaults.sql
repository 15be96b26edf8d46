-- A price or an amount. A cast alone would round away further digits without a word.
CREATE OR REPLACE MACRO exact(number) AS CASE
    WHEN regexp_matches(number, '\.[0-9]{18}[0-9]*[1-9]') THEN error(number || ' has over 18 decimals')
    ELSE number::DECIMAL(38, 18) END;

-- Turns a JSON list of [price, amount] into the levels of one side.
CREATE OR REPLACE MACRO side_levels(side, pairs) AS list_transform(
    coalesce(from_json(pairs, '[["VARCHAR"]]'), []), lambda pair: {'side': side, 'price': pair[1], 'amount': pair[2]});

-- A venue replaces these if its books come by HTTP: the number of the last update that a snapshot contains, and the numbers of an
-- update's predecessor and of the update itself.
CREATE OR REPLACE MACRO snapshot_number(payload) AS NULL::UBIGINT;
CREATE OR REPLACE MACRO previous_number(payload) AS NULL::UBIGINT;
CREATE OR REPLACE MACRO update_number(payload) AS NULL::UBIGINT;

-- A venue replaces this if it does not delete the levels that leave its depth.
CREATE OR REPLACE MACRO book_depth() AS NULL::INTEGER;
