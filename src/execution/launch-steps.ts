/** Launch steps, with which features extend the launches of every runtime. */
import type { Driver } from './ports.ts';

type Intercepted = 'start' | 'stop' | 'launch' | 'adopt' | 'signal' | 'giveBack';

/**
 * The counterpart of an attempt hook for work that needs the driver's privileges. Each method is middleware
 * for the driver's method of that name: it must call `next`, which runs the later steps and the driver.
 * `start` can wrap the events, which therefore pass through the steps in reverse order.
 */
export type LaunchStep = {
  readonly [Name in Intercepted]?: (
    next: Required<Driver>[Name],
    ...args: Parameters<Required<Driver>[Name]>
  ) => ReturnType<Required<Driver>[Name]>;
};

/** Returns a driver that passes each call through the steps, in list order. */
export function withLaunchSteps(driver: Driver, steps: readonly LaunchStep[]): Driver {
  return {
    name: driver.name,
    start: chain(
      steps.map((step) => step.start),
      (...args) => driver.start(...args),
    ),
    stop: chain(
      steps.map((step) => step.stop),
      (...args) => driver.stop(...args),
    ),
    launch: chain(
      steps.map((step) => step.launch),
      (...args) => driver.launch(...args),
    ),
    adopt: chain(
      steps.map((step) => step.adopt),
      (...args) => driver.adopt(...args),
    ),
    signal: chain(
      steps.map((step) => step.signal),
      (...args) => driver.signal(...args),
    ),
    giveBack: chain(
      steps.map((step) => step.giveBack),
      async (...args) => await driver.giveBack?.(...args),
    ),
    stdin: (...args) => driver.stdin(...args),
    setPaused: (...args) => driver.setPaused(...args),
    renewLease: (...args) => driver.renewLease(...args),
    usage: (...args) => driver.usage(...args),
    load: (...args) => driver.load(...args),
    enter: (...args) => driver.enter(...args),
    check: (...args) => driver.check(...args),
    imageCheck: (...args) => driver.imageCheck(...args),
    ownerOf: (...args) => driver.ownerOf(...args),
    ...(driver.enterConsole && { enterConsole: driver.enterConsole.bind(driver) }),
    ...(driver.commandPid && { commandPid: driver.commandPid.bind(driver) }),
    ...(driver.pidsOf && { pidsOf: driver.pidsOf.bind(driver) }),
  };
}

function chain<Args extends unknown[], Result>(
  middleware: readonly (((next: (...args: Args) => Result, ...args: Args) => Result) | undefined)[],
  last: NoInfer<(...args: Args) => Result>,
): (...args: Args) => Result {
  return middleware.reduceRight<typeof last>(
    (next, step) => (step ? (...args) => step(next, ...args) : next),
    last,
  );
}
