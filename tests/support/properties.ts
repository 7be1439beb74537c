/**
 * A fast-check wrapper for tests: `import * as fc` from this file. It uses a fixed seed, except in
 * the soak run, which uses a fresh seed and many more inputs.
 */
import * as fc from 'fast-check';
import { isSoak, iterationMultiplier, seed } from './soak.ts';

export * from 'fast-check';

/** Time limit per property in the soak run. A case that has started is allowed to finish. */
const soakMs = 10_000;

fc.configureGlobal({ seed });

const surrogatesFrom = 0xd800;
const surrogates = 0x800;

/** Any Unicode scalar value. The unmapper lets fast-check also try strings such as `__proto__`. */
const character = fc.integer({ min: 0, max: 0x10ffff - surrogates }).map(
  (index) => String.fromCodePoint(index < surrogatesFrom ? index : index + surrogates),
  (text) => {
    const code =
      typeof text === 'string' && /^\P{Cs}$/u.test(text) ? text.codePointAt(0) : undefined;
    if (code === undefined) throw new Error('expected exactly one character');
    return code < surrogatesFrom ? code : code - surrogates;
  },
);

/**
 * Like `fc.string`, but avoids the second per process that it spends listing characters for
 * `binary`.
 */
export function string(constraints: fc.StringConstraints = {}): fc.Arbitrary<string> {
  return fc.string(
    constraints.unit === 'binary' ? { ...constraints, unit: character } : constraints,
  );
}

export function assert<Ts>(
  property: fc.Property<Ts>,
  parameters: fc.Parameters<Ts> = {},
): Promise<void> {
  if (!isSoak) return fc.assert(property, parameters);
  const endMs = performance.now() + soakMs;
  const isOver = new fc.PreconditionFailure(true);
  const inTime: fc.Plugin<Ts> = () => ({
    decorateRun:
      (run) =>
      (...args) =>
        performance.now() < endMs ? run(...args) : isOver,
  });
  const numRuns = iterationMultiplier * (parameters.numRuns ?? 100);
  return fc.assert(property, { ...parameters, numRuns, plugins: [inTime] });
}
