"""A table with PostgreSQL's common types, its changes, and its rows as an engine must return them."""

import json
from datetime import datetime, time
from decimal import Decimal

from tables.reader import plain

# Each column's type, its value for the number n, and the function that reads PostgreSQL's JSON of it.
COLUMNS = {
    "customer": ("text NOT NULL", "'Zoë ' || n", str),
    "tax_number": ("varchar(20)", "'tax ' || n", str),
    "email": ("text", "CASE WHEN n % 3 > 0 THEN n || '@example.com' END", str),
    "state": ("text DEFAULT 'new'", "CASE WHEN n % 4 > 0 THEN 'paid' END", str),
    "is_gift": ("boolean", "n % 2 = 0", bool),
    "units": ("smallint", "n % 100 - 50", int),
    "barcode": ("bigint", "9223372036854775807 - n", int),
    "weight": ("real", "n % 100 / 4.0", float),
    "ratio": ("double precision", "n / 7.0", float),
    "price": ("numeric(10, 2)", "n * 9.99 - 500", Decimal),
    "total": ("numeric", "round(n / 7.0 - 5, n % 12)", Decimal),
    "cash": ("money", "n * 3.5", lambda text: Decimal(text.replace("$", "").replace(",", ""))),
    "due": ("date", "date '1969-12-01' + n", str),
    "opens": ("time", "time '09:30' + n * interval '61.000001 s'", lambda text: time.fromisoformat(text).isoformat("microseconds")),
    "packed": ("timestamp", "timestamp '2026-03-01' + n * interval '1.000001 s'", datetime.fromisoformat),
    "created": ("timestamptz", "timestamptz '2026-03-01 09:00+01' + n * interval '1.0005 s'", datetime.fromisoformat),
    "token": ("uuid", "md5(n::text)::uuid", str),
    "signature": ("bytea", "decode(md5(n::text), 'hex')", lambda text: bytes.fromhex(text[2:])),
    "details": ("jsonb", "jsonb_build_object('n', n)", json.dumps),
    "sizes": ("integer[]", "ARRAY[n, NULL, -n]", list),
    # PostgreSQL stores it outside the row, and no update changes it.
    "contract": ("text", "CASE WHEN n % 10 = 0 THEN (SELECT string_agg(md5((n + i)::text), '') FROM generate_series(1, 300) i) END", str),
}


class Shop:
    def __init__(self, database):
        self.database, self.columns, self.rounds = database, dict(COLUMNS), 0
        declarations = ", ".join(f"{name} {kind}" for name, (kind, *_) in COLUMNS.items())
        database.run(f"CREATE TABLE orders (id integer PRIMARY KEY, {declarations}); ALTER TABLE orders REPLICA IDENTITY FULL")

    def change(self):
        """Inserts, updates and deletes rows, changes a primary key, inserts a deleted one again, and rolls a transaction back."""
        self.rounds += 1
        values = {name: value for name, (_, value, _) in self.columns.items()}
        updates = ", ".join(f"{name} = {value}" for name, value in values.items() if name != "contract")
        first = self.rounds * 30
        self.database.run(f"""
            INSERT INTO orders SELECT n, {", ".join(values.values())} FROM generate_series({first - 10}, {first + 29}) n ON CONFLICT DO NOTHING;
            UPDATE orders SET {updates} FROM (SELECT id AS old, abs(id) + {self.rounds} AS n FROM orders) numbers
                WHERE id = old AND id % 23 = {self.rounds % 23};
            DELETE FROM orders WHERE id % 41 = {self.rounds % 41} OR id = {first + 25};
            UPDATE orders SET id = -id WHERE id = {first};
            BEGIN; DELETE FROM orders; ROLLBACK;
        """)

    def add_column(self):
        self.database.run("ALTER TABLE orders ADD discount numeric(5, 3)")
        self.columns["discount"] = ("numeric(5, 3)", "n % 1000 / 1000.0", Decimal)

    def drop_column(self):
        self.database.run("ALTER TABLE orders DROP tax_number")
        del self.columns["tax_number"]

    def rows(self):
        readers = {"id": int} | {name: read for name, (*_, read) in self.columns.items()}
        rows = [{name: readers[name](value) for name, value in row.items() if value is not None} for row in self.database.rows("orders")]
        return sorted(plain(rows), key=lambda row: row["id"])

    def copied_rows(self, engine, query):
        """The column `after` of the Iceberg table, without the members that the database has dropped."""
        dropped = COLUMNS.keys() - self.columns.keys()
        # A deletion has an empty row until the table has its tombstone.
        rows = [{name: value for name, value in row.get("after", {}).items() if name not in dropped} for row in engine.rows(**query)]
        return sorted(rows, key=lambda row: row.get("id", 0))
