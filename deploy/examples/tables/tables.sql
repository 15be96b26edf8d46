-- The tables have the columns of Tardis's CSV files. Their times are Unix microseconds, and `side` is that of the taker. Each has a
-- twin that also has the columns `date` and `hour`, on which a filter reads only those parts.

-- A filled trade was received long after its time, so its own time stands in for that.
CREATE OR REPLACE VIEW dated_trades AS
SELECT
    exchange_name() AS exchange, symbol, coalesce(trade.time, epoch_us(coalesce(event_time, receive_time))) AS timestamp,
    epoch_us(if(kind = 'filled', coalesce(event_time, receive_time), receive_time)) AS local_timestamp,
    trade.id AS id, trade.side AS side, exact(trade.price) AS price, exact(trade.amount) AS amount, COLUMNS('^(date|hour)$')
FROM (SELECT *, trade_of(payload) AS trade FROM messages WHERE kind <> 'snapshot' AND json_valid(payload) AND is_trade(payload));

CREATE OR REPLACE VIEW trades AS
SELECT exchange, symbol, timestamp, local_timestamp, id, side, price, amount FROM dated_trades;

-- One row for each level of a snapshot or an update. The updates that a snapshot already contains are left out.
CREATE OR REPLACE VIEW dated_book_L2 AS
WITH books AS (
    SELECT *, last_value(snapshot_number(payload) IGNORE NULLS)
        OVER (PARTITION BY symbol, {partitions} ORDER BY filename, file_row_number) AS contained
    FROM messages WHERE json_valid(payload) AND (kind = 'snapshot' OR is_update(payload))
), levels AS (
    SELECT *, unnest(levels) AS level, unnest(range(len(levels))) AS place
    FROM (SELECT *, levels_of(payload) AS levels FROM books WHERE kind = 'snapshot' OR coalesce(update_number(payload) > contained, true))
)
SELECT
    exchange_name() AS exchange, symbol, epoch_us(coalesce(event_time, receive_time)) AS timestamp,
    epoch_us(receive_time) AS local_timestamp, kind = 'snapshot' AS is_snapshot,
    level.side AS side, exact(level.price) AS price, exact(level.amount) AS amount, COLUMNS('^(date|hour)$')
FROM levels ORDER BY filename, file_row_number, place;

CREATE OR REPLACE VIEW incremental_book_L2 AS
SELECT exchange, symbol, timestamp, local_timestamp, is_snapshot, side, price, amount FROM dated_book_L2;

-- A symbol's order book at a time, best levels first: FROM book_at('BTCUSDT', '2026-01-05 14:30:00Z');
-- It has no rows if the book is not known then: after a gap, after the symbol's last row, or without a snapshot on that day
-- or the `days` before.
CREATE OR REPLACE MACRO book_at(name, moment, days := 1) AS TABLE
WITH received AS MATERIALIZED (
    SELECT
        row_number() OVER (ORDER BY filename, file_row_number) AS place, kind = 'snapshot' AS is_snapshot, after_gap, connector, payload,
        if(kind = 'snapshot', receive_time, coalesce(event_time, receive_time)) AS time
    FROM messages
    WHERE symbol = name AND kind <> 'filled' AND json_valid(payload) AND date
        BETWEEN make_timestamp(epoch_us(moment::TIMESTAMPTZ))::DATE - days
        AND (make_timestamp(epoch_us(moment::TIMESTAMPTZ)) + INTERVAL 1 HOUR)::DATE
), own AS MATERIALIZED (
    SELECT *, NOT is_snapshot AND coalesce(is_update(payload), false) AS is_change FROM received
    WHERE connector IN (SELECT connector FROM received WHERE is_snapshot)
), latest AS (
    -- A node dates a snapshot, so only an update shows that the venue's clock has passed the time.
    SELECT place, time FROM own
    WHERE time <= moment::TIMESTAMPTZ
        AND place < coalesce((SELECT min(place) FROM own WHERE is_change AND time > moment::TIMESTAMPTZ
            AND place > coalesce((SELECT max(place) FROM own WHERE is_change AND time <= moment::TIMESTAMPTZ), 0)), place + 1)
    ORDER BY place DESC LIMIT 1
), following AS (
    SELECT own.* FROM own, latest WHERE own.place > latest.place
), base AS (
    -- A snapshot that contains later updates is the book of a later time.
    SELECT own.place, snapshot_number(payload) AS number FROM own, latest
    WHERE is_snapshot AND own.place <= latest.place AND coalesce(snapshot_number(payload) < (
        SELECT update_number(payload) FROM (FROM following WHERE is_change ORDER BY place LIMIT 1)), true)
    ORDER BY own.place DESC LIMIT 1
), applied AS MATERIALIZED (
    SELECT own.*, base.number FROM own, base, latest
    WHERE own.place = base.place OR own.place > base.place AND own.place <= latest.place AND is_change
        AND coalesce(update_number(payload) > base.number, true)
), breaks AS (
    SELECT own.place FROM own, base, latest WHERE after_gap AND own.place > base.place
        AND own.place <= if(latest.time = moment::TIMESTAMPTZ, latest.place, coalesce((SELECT min(place) FROM following), latest.place))
    UNION ALL
    -- Only the symbol's next row shows whether a gap has begun.
    SELECT place FROM latest WHERE time < moment::TIMESTAMPTZ AND NOT EXISTS (FROM following)
    UNION ALL
    SELECT place FROM applied
    QUALIFY previous_number(payload) > coalesce(lag(update_number(payload)) OVER (ORDER BY place), number)
), changes AS MATERIALIZED (
    SELECT place, level.side AS side, exact(level.price) AS price, arg_max(exact(level.amount), position) AS amount
    FROM (
        SELECT place, unnest(levels) AS level, unnest(range(len(levels))) AS position
        FROM (SELECT place, levels_of(payload) AS levels FROM applied WHERE NOT EXISTS (FROM breaks)))
    GROUP BY ALL
), ranked AS (
    SELECT side, place, list({'rank': if(side = 'bid', -price, price), 'amount': amount}) AS levels
    FROM changes WHERE book_depth() IS NOT NULL GROUP BY ALL
), book AS (
    SELECT side, price, arg_max(amount, place) AS amount FROM changes WHERE book_depth() IS NULL GROUP BY ALL
    UNION ALL
    -- With a depth, the levels that leave it are forgotten after each message.
    SELECT side, abs(level.rank), level.amount FROM (
        SELECT side, unnest(list_reduce(list(levels ORDER BY place), lambda known, new: list_sort(list_concat(
            list_filter(known, lambda old: NOT list_contains(list_transform(new, lambda level: level.rank), old.rank)),
            list_filter(new, lambda level: level.amount <> 0)))[:book_depth()])) AS level
        FROM ranked GROUP BY side)
)
SELECT side, price, amount FROM book WHERE amount <> 0 ORDER BY side DESC, if(side = 'bid', -price, price);
