/**
 * Runs simulations:
 * `node tools/launch/run.js tests/sim/run.ts [--seed N] [--count N] [--seconds N] [--gangs | --arrays]`.
 * Seeds count up from `--seed`, which defaults to a value derived from the current time.
 */
import { parseArgs } from 'node:util';
import { SeedFailure, type Summary, simulate } from './simulate.ts';

function simulateOrExit(seed: number): Summary {
  try {
    return simulate(
      seed,
      (['gangs', 'arrays'] as const).find((groups) => values[groups]),
    );
  } catch (error) {
    console.error(error instanceof SeedFailure ? error.message : error);
    process.exit(1);
  }
}

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    count: { type: 'string' },
    seconds: { type: 'string' },
    arrays: { type: 'boolean' },
    gangs: { type: 'boolean' },
    verbose: { type: 'boolean' },
  },
});
const first = values.seed === undefined ? Date.now() % 2 ** 31 : Number(values.seed);
const countMax = Number(values.count ?? (values.seconds === undefined ? 1 : Infinity));
const untilMs = performance.now() + Number(values.seconds ?? Infinity) * 1000;
const startMs = performance.now();
let simulatedMs = 0;
let events = 0;
let tasks = 0;
let attempts = 0;
let count = 0;
while (count < countMax && performance.now() < untilMs) {
  const summary = simulateOrExit(first + count);
  if (values.verbose) console.log(JSON.stringify(summary));
  count += 1;
  simulatedMs += summary.simulatedMs;
  events += summary.eventCount;
  tasks += summary.taskCount;
  attempts += summary.attemptCount;
}
const seconds = (performance.now() - startMs) / 1000;
console.log(
  `${count} seeds from ${first}: ${tasks} tasks, ${attempts} processes, ${events} events, ` +
    `${Math.round(simulatedMs / 1000)} simulated seconds in ${seconds.toFixed(1)} s ` +
    `(${Math.round(simulatedMs / 1000 / seconds)} per second)`,
);
