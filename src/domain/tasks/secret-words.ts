/**
 * A word of a command that contains a secret. The spec has `$(MUSTER_SECRET_…)` in its place, and a secret
 * for the variable of that name. The node puts the word back.
 */

import { lookUp } from '../../lib/pick.ts';
import type { TaskSpec } from './spec.ts';

export type SecretValues = Readonly<Record<string, string>>;

/** @param place Unique within the spec, such as `COMMAND_2`. */
export function secretWordAt(place: string): { variable: string; word: string } {
  const variable = `MUSTER_SECRET_${place}`;
  return { variable, word: `$(${variable})` };
}

const variableOf = (word: string): string | undefined =>
  /^\$\((MUSTER_SECRET_\w+)\)$/.exec(word)?.[1];

export function hasSecretWords(words: readonly string[] = []): boolean {
  return words.some((word) => variableOf(word) !== undefined);
}

/** @param secrets By variable. */
export function withSecretWords(words: readonly string[], secrets: SecretValues): string[] {
  return words.map((word) => lookUp(secrets, variableOf(word)) ?? word);
}

/** Returns the spec with the command and the entry point that the node must start. */
export function withSecretCommand<Spec extends TaskSpec>(spec: Spec, secrets: SecretValues): Spec {
  const { command, entrypoint } = spec;
  return {
    ...spec,
    command: withSecretWords(command, secrets),
    ...(entrypoint && { entrypoint: withSecretWords(entrypoint, secrets) }),
  };
}
