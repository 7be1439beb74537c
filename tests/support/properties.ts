import * as fc from 'fast-check';
import { effort, isSoak, seed } from './soak.ts';

/**
 * fast-check as tests use it: `import * as fc` of this file. Their inputs are the same in every run, but for
 * the soak, which tries many times as many fresh ones.
 */
export * from 'fast-check';

/** For each property; what has begun is brought to its end. */
const soakMs = 10_000;

fc.configureGlobal({ seed });

const surrogatesFrom = 0xd800;
const surrogates = 0x800;

/** Any code point that is a character. By the way back, texts such as `__proto__` are tried, too. */
const character = fc.integer({ min: 0, max: 0x10ffff - surrogates }).map(
  (index) => String.fromCodePoint(index < surrogatesFrom ? index : index + surrogates),
  (text) => {
    const code =
      typeof text === 'string' && /^\P{Cs}$/u.test(text) ? text.codePointAt(0) : undefined;
    if (code === undefined) throw new Error('this is not one character');
    return code < surrogatesFrom ? code : code - surrogates;
  },
);

/** As fast-check's own, which takes a second in each process to list all characters for the unit `binary`. */
export function string(constraints: fc.StringConstraints = {}): fc.Arbitrary<string> {
  return fc.string(
    constraints.unit === 'binary' ? { ...constraints, unit: character } : constraints,
  );
}

export function assert<Ts>(
  property: fc.IAsyncProperty<Ts>,
  parameters?: fc.Parameters<Ts>,
): Promise<void>;
export function assert<Ts>(property: fc.IProperty<Ts>, parameters?: fc.Parameters<Ts>): void;
export function assert<Ts>(
  property: fc.IRawProperty<Ts>,
  parameters: fc.Parameters<Ts> = {},
): Promise<void> | void {
  if (!isSoak) return fc.assert(property, parameters);
  const endMs = performance.now() + soakMs;
  const isOver = new fc.PreconditionFailure(true);
  const inTime: fc.Plugin<Ts> = () => ({
    decorateRun: (run) => (value) => {
      if (performance.now() < endMs) return run(value);
      return property.isAsync() ? Promise.resolve(isOver) : isOver;
    },
  });
  const numRuns = effort * (parameters.numRuns ?? 100);
  return fc.assert(property, { ...parameters, numRuns, plugins: [inTime] });
}
