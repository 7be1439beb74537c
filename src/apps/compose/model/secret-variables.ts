/**
 * Keeps the values of a project's secrets out of its specs, which plans, histories and editors show. A
 * variable or an argument that contains such a value, like a database URL, becomes a secret of its own.
 */

import { crc32 } from 'node:zlib';
import { secretLengthMin } from '../../../domain/changes/field-diff.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { secretWordAt } from '../../../domain/tasks/secret-words.ts';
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
 * Turns the variables and the words of commands that contain one of the values into secrets, and returns the
 * names of those.
 * @param existing The project's secrets. A text stays one, because a request may withhold the values.
 */
export function protectVariables(
  scope: Scope,
  values: readonly string[],
  existing: readonly string[],
): ReadonlySet<string> {
  const names = new Set<string>();
  const isSecret = (text: string): boolean => values.some((value) => text.includes(value));
  for (const { name: service, spec, at } of scope.drafts.values()) {
    /** Returns whether the text is now the value of a secret for this variable. */
    const protect = (variable: string, text: string): boolean => {
      const name = secretNameOf(service, variable);
      if (!isSecret(text) && !existing.includes(name)) return false;
      if (
        !/^[A-Za-z_]\w*$/.test(variable) ||
        new TextEncoder().encode(text).length > serviceLimits.secretBytesMax
      ) {
        if (isSecret(text))
          at.problem(
            `${variable} contains the value of a secret, but is too long or has an unusual name, so it cannot be hidden`,
          );
        return false;
      }
      spec.secrets = { ...spec.secrets, [name]: variable };
      scope.secrets.set(name, text);
      names.add(name);
      return true;
    };
    // The node must know the program, whose name equals a secret only by chance.
    const protectWords = (place: string, words: readonly string[]): string[] =>
      words.map((text, index) => {
        const { variable, word } = secretWordAt(`${place}_${index}`);
        const isProgram = index === 0 && spec.image === undefined;
        return !isProgram && protect(variable, text) ? word : text;
      });
    const { env, command, entrypoint, health } = spec;
    if (env) spec.env = Object.fromEntries(Object.entries(env).filter((it) => !protect(...it)));
    spec.command = protectWords('COMMAND', command);
    if (entrypoint) spec.entrypoint = protectWords('ENTRYPOINT', entrypoint);
    if (health?.command)
      spec.health = { ...health, command: protectWords('HEALTH', health.command) };
  }
  return names;
}
