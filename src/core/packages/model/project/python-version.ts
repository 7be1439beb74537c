/** Chooses the minor version of Python for a project. */

import { MusterError } from '../../../../lib/errors.ts';
import type { CallerMachine } from './caller.ts';

/** For a caller without Python. */
const usualMinor = 12;
/** Above any minor or patch version that has been released. */
const numbers = Array.from({ length: 40 }, (_, at) => at);

/**
 * Returns the version of the project's environment or of the caller, or else the nearest one that is allowed.
 * @param required The values of `requires-python`.
 * @throws INVALID_ARGUMENT if no version satisfies them
 */
export function pythonVersion(
  machine: CallerMachine,
  projects: readonly string[],
  required: readonly string[],
): string | undefined {
  const pinned = projects.flatMap((project) => {
    const read = (name: string) =>
      machine.text(machine.paths.join(project, name), 'settings') ?? '';
    return [
      /^version(?:_info)? *= *(3\.\d{1,2})\b/m.exec(read('.venv/pyvenv.cfg'))?.[1],
      /^(?:\w+[-@])?(3\.\d{1,2})\b/m.exec(read('.python-version'))?.[1],
    ];
  });
  const preferred = pinned.find(Boolean) ?? machine.caller.python;
  if (required.length === 0) return preferred;
  const wanted = preferred === undefined ? usualMinor : Number(preferred.slice('3.'.length));
  const clauses = [...new Set(required.flatMap((it) => it.split(',')))].map(clauseOf);
  const [minor] = numbers
    .filter((it) => numbers.some((patch) => clauses.every((allows) => allows([3, it, patch]))))
    .toSorted((a, b) => Math.abs(a - wanted) - Math.abs(b - wanted));
  if (minor !== undefined) return `3.${minor}`;
  throw new MusterError('INVALID_ARGUMENT', 'no version of Python 3 satisfies requires-python', {
    details: required.join(' and '),
  });
}

/** Compiles one clause of a version specifier (PEP 440). A pre-release counts as its release. */
function clauseOf(text: string): (version: readonly number[]) => boolean {
  if (text.trim() === '') return () => true;
  const [, operator, digits, wildcard] =
    /^(~=|===?|!=|[<>]=?)\s*v?(\d+(?:\.\d+){0,2})(\.\*)?[\w.]*$/.exec(text.trim()) ?? [];
  if (digits === undefined)
    throw new MusterError('INVALID_ARGUMENT', `requires-python is invalid: ${text.slice(0, 100)}`);
  const bound = digits.split('.').map(Number);
  return (version) => {
    const difference = (length: number) =>
      version
        .slice(0, length)
        .map((number, at) => number - (bound[at] ?? 0))
        .find((it) => it !== 0) ?? 0;
    const order = difference(wildcard ? bound.length : 3);
    if (operator === '~=') return order >= 0 && difference(bound.length - 1) === 0;
    if (operator === '!=') return order !== 0;
    return Boolean(operator?.includes(order === 0 ? '=' : order < 0 ? '<' : '>'));
  };
}
