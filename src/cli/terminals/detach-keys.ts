/** The key sequence that disconnects from a terminal, in the syntax of Docker's `--detach-keys`. */
import { invalidFlagValue } from '../command.ts';

/** Returns the characters that the keys send. Throws INVALID_ARGUMENT. */
export function parseDetachKeys(text: string): string {
  const keys = text.split(',').map((key) => {
    if (/^[ -~]?$/.test(key)) return key;
    if (/^ctrl-[a-z@[\\\]^_]$/.test(key)) return String.fromCharCode(key.charCodeAt(5) & 0x1f);
    throw invalidFlagValue('--detach-keys', text, { suggestion: 'use a form such as ctrl-x,x' });
  });
  return keys.join('');
}

/** Returns a filter for typed input. It holds back the start of the sequence until the next key arrives. */
export function detachFilter(keys: string) {
  let held = '';
  return (typed: Buffer): { readonly bytes: Buffer; readonly detaches: boolean } => {
    if (keys === '') return { bytes: typed, detaches: false };
    const text = held + typed.toString('latin1');
    let end = 0;
    while (!keys.startsWith(text.slice(end, end + keys.length))) end += 1;
    held = text.slice(end);
    return { bytes: Buffer.from(text.slice(0, end), 'latin1'), detaches: held.startsWith(keys) };
  };
}
