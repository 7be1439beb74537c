import { mock } from 'bun:test';
import { appendFileSync } from 'node:fs';
import * as real from 'node:test';

/**
 * Loaded before every test file: `bun test` says which tests were skipped, but not why. It writes a line for
 * each, `[name, reason]` as JSON, into the file that MUSTER_TEST_SKIPS names.
 *
 * With MUSTER_TEST_SEQUENCE, the tests of the file build on each other: after one has failed, the others are
 * skipped. The runner's own `--bail` would leave out what cleans up, too.
 */
const path = process.env['MUSTER_TEST_SKIPS'];
const isSequence = process.env['MUSTER_TEST_SEQUENCE'] !== undefined;
let hasFailed = false;

interface Settings {
  readonly skip?: unknown;
  readonly todo?: unknown;
}
type Body = (context: { skip(reason?: string): void } | undefined, ...more: unknown[]) => unknown;

function note(name: string, reason: unknown): void {
  if (typeof reason !== 'string' || reason === '' || path === undefined) return;
  appendFileSync(path, `${JSON.stringify([name, reason])}\n`);
}

/** `test` itself, that tells of the reasons given to it and to the context of the test. */
function telling(test: typeof real.test): typeof real.test {
  const told = (...args: unknown[]) => {
    const name = args.find((arg) => typeof arg === 'string') ?? '';
    // Node's interface: a name, settings and a function, each optional.
    const settings = args.find((arg) => typeof arg === 'object') as Settings | undefined;
    note(name, settings?.skip ?? settings?.todo);
    const at = args.findIndex((arg) => typeof arg === 'function');
    if (at >= 0) args[at] = watched(name, args[at] as Body);
    return Reflect.apply(test, undefined, args);
  };
  return Object.assign(told, test);
}

function watched(name: string, body: Body): Body {
  const run: Body = function watchedBody(this: unknown, context, ...more) {
    const skip = context?.skip.bind(context);
    if (context && skip) {
      context.skip = (reason) => {
        note(name, reason);
        skip(reason);
      };
    }
    if (isSequence && hasFailed && context) {
      context.skip('a test before it has failed');
      return undefined;
    }
    return noticed(() => {
      const result = Reflect.apply(body, this, [context, ...more]);
      return result instanceof Promise ? result.then(checkExitCode) : checkExitCode(result);
    });
  };
  // By how many arguments it takes, the runner sees whether it calls back.
  return Object.defineProperty(run, 'length', { value: body.length });
}

/** A test that only sets the exit code would pass, and be overlooked beside one that fails. */
function checkExitCode(result: unknown): unknown {
  const { exitCode } = process;
  if (!exitCode) return result;
  process.exitCode = 0;
  throw new Error(`the exit code was set to ${exitCode}`);
}

/** Notes whether it fails, now or later. */
function noticed(run: () => unknown): unknown {
  try {
    const result = run();
    if (!(result instanceof Promise)) return result;
    return result.catch((error: unknown) => {
      hasFailed = true;
      throw error;
    });
  } catch (error) {
    hasFailed = true;
    throw error;
  }
}

const test = telling(real.test);

// Before it is replaced below.
const { describe: group } = real;
/** The same; the runner's report says nothing of one that is skipped, so a test stands for it. */
const describe = Object.assign((...args: unknown[]) => {
  const settings = args.find((arg) => typeof arg === 'object') as Settings | undefined;
  if (!settings?.skip) return Reflect.apply(group, undefined, args);
  const name = args.find((arg) => typeof arg === 'string') ?? '';
  return Reflect.apply(test, undefined, [name, settings, () => {}]);
}, group);

mock.module('node:test', () => ({
  ...real,
  default: test,
  test,
  it: telling(real.it),
  describe,
  suite: describe,
}));
