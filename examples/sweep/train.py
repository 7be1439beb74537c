"""Fits a line by gradient descent, and resumes from a checkpoint if there is one."""

import argparse
import json
import os
import random
import signal
import sys
from pathlib import Path

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--lr", type=float, default=0.1, help="learning rate")
parser.add_argument("--momentum", type=float, default=0)
parser.add_argument("--epochs", type=int, default=50)
parser.add_argument("--crash-at", type=int, help="fail at this epoch, unless the run was resumed")
args = parser.parse_args()

generator = random.Random(0)
samples = [(x / 100, 3 * x / 100 + 2 + generator.gauss(0, 0.1)) for x in range(-100, 101)]

checkpoint = Path(os.environ["MUSTER_CHECKPOINT"], "state.json")
is_resumed = checkpoint.exists()
state = {"epoch": 0, "weights": [0, 0], "velocity": [0, 0]}
if is_resumed:
    state = json.loads(checkpoint.read_text())
    print(f"resumed at epoch {state['epoch']}")


def save():
    # Muster ignores names that end in .tmp, so it never saves a partly written file.
    temporary = checkpoint.with_suffix(".tmp")
    temporary.write_text(json.dumps(state))
    temporary.replace(checkpoint)


def residuals():
    slope, intercept = state["weights"]
    return [(x, slope * x + intercept - y) for x, y in samples]


def train_one_epoch():
    errors = residuals()
    sums = [sum(x * error for x, error in errors), sum(error for _, error in errors)]
    for index, total in enumerate(sums):
        gradient = 2 * total / len(samples)
        state["velocity"][index] = args.momentum * state["velocity"][index] - args.lr * gradient
        state["weights"][index] += state["velocity"][index]
    state["epoch"] += 1


signals = []
for number in (signal.SIGTERM, signal.SIGINT):
    signal.signal(number, lambda received, _: signals.append(received))

while state["epoch"] < args.epochs and not signals:
    train_one_epoch()
    if state["epoch"] == args.crash_at and not is_resumed:
        sys.exit(f"simulated crash at epoch {state['epoch']}")
    if state["epoch"] % 10 == 0:
        save()
save()
if signals:
    sys.exit(128 + signals[0])

loss = sum(error**2 for _, error in residuals()) / len(samples)
result = f"{loss:.4f} lr={args.lr:g} momentum={args.momentum:g} epochs={state['epoch']}"
Path("result.txt").write_text(result + "\n")
print(result)
# `muster show` makes a column of each number in this line.
print(json.dumps({"loss": loss}))
