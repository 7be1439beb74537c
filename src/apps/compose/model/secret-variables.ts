/**
 * Keeps the values of a project's secrets out of its specs, which plans, histories and editors show. A
 * variable that contains such a value, like a database URL, is delivered as a secret of its own.
 */

import { crc32 } from 'node:zlib';
import { secretLengthMin } from '../../../domain/changes/field-diff.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { serviceLimits } from '../../services/limits.ts';
import type { Scope } from './translate/draft.ts';

const suffixLength = 8;

/**
 * The values of all secrets that the files define, whether or not this deployment uses them.
 * @param earlier The variables that have supplied a secret in an earlier deployment.
 */
export function secretValuesOf({ project, secrets }: Scope, earlier: readonly string[]): string[] {
  const definitions = project.root.get('secrets')?.entries().values() ?? [];
  const variables = [...definitions].flatMap((it) => it.get('environment')?.text() ?? []);
  const supplied = [...variables, ...earlier].flatMap((name) => project.variable(name) ?? []);
  const values = [...secrets.values(), ...supplied].map((value) => value.trim());
  return [...new Set(values)].filter((value) => value.length >= secretLengthMin);
}

function secretNameOf(service: string, variable: string): string {
  const readable = `${service}_${variable}`;
  const suffix = crc32(readable).toString(16).padStart(suffixLength, '0');
  return `${readable.slice(0, taskLimits.secretNameLengthMax - suffixLength - 1)}_${suffix}`;
}

/**
 * Turns the variables that contain one of the values into secrets, and returns the names of those.
 * @param existing The project's secrets. A variable stays one, because a request may withhold the values.
 */
export function protectVariables(
  scope: Scope,
  values: readonly string[],
  existing: readonly string[],
): ReadonlySet<string> {
  const names = new Set<string>();
  const isSecret = (text: string) => values.some((value) => text.includes(value));
  for (const { name: service, spec, at } of scope.drafts.values()) {
    const moved = Object.entries(spec.env ?? {}).filter(
      ([variable, text]) =>
        (isSecret(text) || existing.includes(secretNameOf(service, variable))) &&
        /^[A-Za-z_]\w*$/.test(variable) &&
        new TextEncoder().encode(text).length <= serviceLimits.secretBytesMax,
    );
    for (const [variable, text] of moved) {
      const name = secretNameOf(service, variable);
      const { [variable]: _moved, ...env } = spec.env ?? {};
      spec.env = env;
      spec.secrets = { ...spec.secrets, [name]: variable };
      scope.secrets.set(name, text);
      names.add(name);
    }
    const { command, entrypoint = [], health, env = {} } = spec;
    if (
      [...command, ...entrypoint, ...(health?.command ?? []), ...Object.values(env)].some(isSecret)
    )
      at.note(
        'its command or health check contains the value of a secret, which everyone who can read the service then sees; pass the value in a variable, and write $$VARIABLE in a shell command',
      );
  }
  return names;
}
