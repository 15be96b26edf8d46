-- The tables of this dataset, for DuckDB. `twinfeed export` rewrites this file, so make changes in a copy.
-- For a copy of the dataset in another place, first run: SET VARIABLE dataset = 's3://bucket/data';

-- Every recorded message. A filter on `date` or `hour` reads only those parts.
CREATE OR REPLACE VIEW messages AS
FROM read_parquet(
    coalesce(getvariable('dataset'), '{root}') || '{files}',
    hive_partitioning = true, hive_types = {'market': 'VARCHAR', 'date': 'DATE'{hour_type}},
    filename = true, file_row_number = true);
