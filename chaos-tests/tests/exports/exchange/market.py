"""What happens at an imitated exchange, whatever its formats: each symbol's trades and its order book."""

import time
from typing import NamedTuple

TOP = 5
DAY_MS = 86_400_000


class Clock:
    ahead_ms = 0


def now_ms():
    return int(time.time() * 1000) + Clock.ahead_ms


class Trade(NamedTuple):
    id: int
    ms: int
    price: str
    size: str


class Update(NamedTuple):
    first: int
    last: int
    ms: int
    changes: list
    top: list


def top(book):
    return sorted(book.items(), reverse=True)[:TOP]


def apply(book, levels):
    for price, size in levels:
        if float(size):
            book[float(price)] = float(size)
        else:
            book.pop(float(price), None)
    return book


class Symbol:
    """The book has only bids. The archive begins with some trades of the day before."""

    def __init__(self, name, random, levels):
        self.name, self.random = name, random
        # The symbols with which the exchange starts have always been listed.
        self.listed_ms, self.is_listed = 0, True
        first = random.randrange(1000, 9000)
        self.trades = [Trade(first + n, now_ms() - DAY_MS + n * 60_000, "5000.00", "1.000") for n in range(30)]
        self.book = {5000.0 - n: 1.0 for n in range(levels)}
        self.number = random.randrange(1_000_000, 9_000_000)
        self.updates = [Update(0, self.number, now_ms(), [], top(self.book))]

    def size(self):
        return f"{self.random.randrange(1, 1_000_000) / 1000:.3f}"

    def trade(self):
        self.trades.append(Trade(self.trades[-1].id + 1, now_ms(), f"{max(self.book):.2f}", self.size()))
        return self.trades[-1]

    def update(self, changes=None):
        changes = changes or [[f"{max(self.book) - self.random.randrange(TOP - 1):.2f}", self.size()]]
        first = self.number + 1
        self.number = first + self.random.randrange(3)
        self.updates.append(Update(first, self.number, now_ms(), changes, top(apply(self.book, changes))))
        return self.updates[-1]

    def empty_update(self) -> Update:
        self.updates.append(Update(self.number + 1, self.number, now_ms(), [], top(self.book)))
        return self.updates[-1]

    def levels(self, limit):
        return [[f"{price:.2f}", f"{size:.3f}"] for price, size in sorted(self.book.items(), reverse=True)[:limit]]
