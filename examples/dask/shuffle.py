"""Finds each customer's median order, which needs a shuffle: all rows of a customer must reach one worker."""

import dask.dataframe as dd
import numpy as np
import pandas as pd
from distributed import Client


def orders_of(day):
    random = np.random.default_rng(day)
    return pd.DataFrame({"customer": random.integers(0, 1000, 50_000), "cents": random.integers(100, 10_000, 50_000)})


if __name__ == "__main__":
    # Under with-dask.sh, the client connects to the job's scheduler. Otherwise it starts a local one.
    with Client():
        orders = dd.from_map(orders_of, range(30)).shuffle("customer")
        medians = orders.map_partitions(lambda rows: rows.groupby("customer").cents.median()).compute()
    print(f"{len(medians)} customers, whose medians add up to {medians.sum()}")
