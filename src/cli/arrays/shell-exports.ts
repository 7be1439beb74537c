/** Handles the variables and Bash functions that the caller exports, which a task gets only with `--env`. */
import type { Environment } from '../environment.ts';

/** Variables that a task or its shell has with values of its own. */
const ownVariable =
  /^(_|HOME|PATH|PWD|OLDPWD|USER|LOGNAME|LANG|TMPDIR|SHELL|SHLVL|HOSTNAME|MUSTER_\w+|\w+_VISIBLE_DEVICES)$/;

/** Bash exports a function as `() { BODY }`. */
const functionOf = (env: Environment, name: string) => env[`BASH_FUNC_${name}%%`];

/**
 * Replaces each `--env FUNCTION` with a variable, because a function's own entry would not survive `sh`.
 * Returns the flags, and the Bash commands that define the functions from those variables.
 */
export function withFunctions(flags: readonly string[], env: Environment) {
  const names = flags.filter((flag) => functionOf(env, flag) !== undefined);
  if (names.length === 0) return { flags, prelude: '' };
  const definitions = names.map((name) => `${name} ${functionOf(env, name)}\nexport -f ${name}`);
  return {
    flags: [
      ...flags.filter((it) => !names.includes(it)),
      `MAP_FUNCTIONS=${definitions.join('\n')}`,
    ],
    prelude: 'eval "$MAP_FUNCTIONS"; ',
  };
}

/** Returns the exported names that a script uses, also through the functions that it calls. */
export function usedExports(script: string, env: Environment): readonly string[] {
  const used = new Set<string>();
  const texts = new Set([script]);
  for (const text of texts) {
    for (const word of text.split(/[\s;&|()`'"]+/)) {
      const body = functionOf(env, word);
      if (body === undefined) continue;
      used.add(word);
      texts.add(body);
    }
    for (const [, name = ''] of text.matchAll(/(?<!\\)\$\{?[#!]?([A-Za-z_]\w*)/g))
      if (Object.hasOwn(env, name) && !ownVariable.test(name)) used.add(name);
  }
  return [...used];
}
