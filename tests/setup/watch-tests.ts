/**
 * Preloaded before every test file to record skip reasons, which `bun test` does not report. It
 * appends one JSON line, `[name, reason]`, per skipped test to the file named by MUSTER_TEST_SKIPS.
 *
 * If MUSTER_TEST_SEQUENCE is set, a file's tests depend on each other, and the rest are skipped
 * after a failure. Bun's `--bail` is not used because it also skips cleanup hooks.
 */
import { mock } from 'bun:test';
import { appendFileSync } from 'node:fs';
import * as real from 'node:test';

const path = process.env['MUSTER_TEST_SKIPS'];
const isSequence = process.env['MUSTER_TEST_SEQUENCE'] !== undefined;
let hasFailed = false;

interface Settings {
  readonly skip?: unknown;
  readonly todo?: unknown;
}
type Body = (context: { skip(reason?: string): void } | undefined, ...rest: unknown[]) => unknown;

function recordSkip(name: string, reason: unknown): void {
  if (typeof reason !== 'string' || reason === '' || path === undefined) return;
  appendFileSync(path, `${JSON.stringify([name, reason])}\n`);
}

/** Wraps `test` to record the skip reasons given in its options or through the test context. */
function wrapTest(test: typeof real.test): typeof real.test {
  const wrapped = (...args: unknown[]) => {
    const name = args.find((arg) => typeof arg === 'string') ?? '';
    // node:test takes a name, options and a function, each of them optional.
    const settings = args.find((arg) => typeof arg === 'object') as Settings | undefined;
    recordSkip(name, settings?.skip ?? settings?.todo);
    const bodyIndex = args.findIndex((arg) => typeof arg === 'function');
    if (bodyIndex >= 0) args[bodyIndex] = wrapBody(name, args[bodyIndex] as Body);
    return Reflect.apply(test, undefined, args);
  };
  return Object.assign(wrapped, test);
}

function wrapBody(name: string, body: Body): Body {
  const run: Body = function watchedBody(this: unknown, context, ...rest) {
    const skip = context?.skip.bind(context);
    if (context && skip) {
      context.skip = (reason) => {
        recordSkip(name, reason);
        skip(reason);
      };
    }
    if (isSequence && hasFailed && context) {
      context.skip('an earlier test failed');
      return undefined;
    }
    return trackFailure(() => {
      const result = Reflect.apply(body, this, [context, ...rest]);
      return result instanceof Promise ? result.then(checkExitCode) : checkExitCode(result);
    });
  };
  // The runner uses the function's arity to detect callback-style tests.
  return Object.defineProperty(run, 'length', { value: body.length });
}

/**
 * Fails a test that sets `process.exitCode`. It would otherwise pass, and be missed if another test
 * fails.
 */
function checkExitCode(result: unknown): unknown {
  const { exitCode } = process;
  if (!exitCode) return result;
  process.exitCode = 0;
  throw new Error(`the exit code was set to ${exitCode}`);
}

/** Runs a test body and records whether it throws or rejects. */
function trackFailure(run: () => unknown): unknown {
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

const test = wrapTest(real.test);

// Keep the original before the module is mocked below.
const { describe: group } = real;
/** Bun's report omits skipped suites, so this wrapper registers a skipped test in their place. */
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
  it: wrapTest(real.it),
  describe,
  suite: describe,
}));
