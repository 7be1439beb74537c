/** Removes credentials from a provider's output before it leaves the node. */
import type { ProviderContext } from './providers.ts';

/** Shorter values, such as "on" or "4", are settings, and replacing them would garble the output. */
const secretLengthMin = 6;

/**
 * Replaces join codes and the values of the pool's environment variables. A provider prints them if it runs
 * with `set -x` or quotes a rejected request.
 */
export function redactOutput(
  output: string,
  { env, worker_env: workerEnv }: Partial<Pick<ProviderContext, 'env' | 'worker_env'>>,
): string {
  const secrets = [...Object.entries(env ?? {}), ...Object.entries(workerEnv ?? {})]
    // A shell's trace escapes quotes and line breaks, so the parts between them are replaced separately.
    .flatMap(([name, value]) => [value, ...value.split(/['\n]/)].map((text) => ({ name, text })))
    .filter(({ text }) => text.length >= secretLengthMin)
    // One value may contain another.
    .toSorted((a, b) => b.text.length - a.text.length);
  let redacted = output.replaceAll(/muster1(-[a-z0-9]{1,8}){4,}/gi, '[join code]');
  for (const { name, text } of secrets) redacted = redacted.replaceAll(text, () => `[${name}]`);
  return redacted;
}
