/** The text form of a task's secret, which the command line and the console share. */
import { registryTargetPrefix } from './registry-secret.ts';

/**
 * Parses `NAME`, `NAME=VARIABLE`, `NAME=/run/secrets/FILE` or `NAME=FILE`. A target that is not a valid
 * variable name, such as one with a dot or dash, is a file.
 */
export function parseSecret(text: string): [name: string, target: string] {
  const [, name = '', target = name] = /^([^=]*)(?:=(.*))?$/s.exec(text) ?? [];
  const isComplete =
    target.startsWith(registryTargetPrefix) ||
    target.startsWith('/') ||
    /^[A-Za-z_]\w*$/.test(target);
  return [name, isComplete ? target : `/run/secrets/${target}`];
}

/** The inverse of `parseSecret`. */
export function secretText([name, target]: readonly [name: string, target: string]): string {
  return parseSecret(name)[1] === target ? name : `${name}=${target}`;
}
