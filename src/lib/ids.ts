/** Crockford's base32: no i, l, o, u, so that ids can be read aloud and typed. */
const alphabet = '0123456789abcdefghjkmnpqrstvwxyz';
const countLength = 4;
const timeLength = 10;
const randomLength = 6;

/** Length of a task id in characters. */
export const taskIdLength = countLength + timeLength + randomLength;

let cachedMs = -1;
let cachedTime = '';

/** 48 bits of time as 10 characters. Ids made in one millisecond share them, so they are kept. */
function encodeTime(wallMs: number): string {
  if (wallMs === cachedMs) return cachedTime;
  let rest = wallMs;
  let text = '';
  for (let i = 0; i < timeLength; i++) {
    text = alphabet.charAt(rest % 32) + text;
    rest = Math.floor(rest / 32);
  }
  cachedMs = wallMs;
  cachedTime = text;
  return text;
}

/** The lowest bits of a number, five a character. */
function encodeBits(value: number, length: number): string {
  let text = '';
  for (let shift = 5 * (length - 1); shift >= 0; shift -= 5) {
    text += alphabet.charAt((value >>> shift) & 31);
  }
  return text;
}

/**
 * A task id: 4 characters that count, 6 of randomness, 10 of creation time (ms since 1970), in Crockford
 * base32. So people can tell tasks by the first characters, also those that were made together, and a store
 * finds room for new ones side by side.
 * @param sequence 0 … 2^20 - 1, counting up within this process
 * @param random 0 … 2^30 - 1
 */
export function makeTaskId(wallMs: number, sequence: number, random: number): string {
  return encodeBits(sequence, countLength) + encodeBits(random, randomLength) + encodeTime(wallMs);
}

/**
 * The ids of tasks that are submitted together under a key: they follow from it. Like those of `makeTaskId`
 * they count in their first characters.
 * @param hash of the key, at least 19 bytes
 * @param count 1 … 2^20
 */
export function derivedTaskIds(hash: Uint8Array, count: number): readonly string[] {
  const [high = 0, middle = 0, low = 0, ...others] = hash;
  const common = others.slice(0, taskIdLength - countLength);
  const end = common.map((byte) => alphabet.charAt(byte & 31)).join('');
  const first = (high << 16) | (middle << 8) | low;
  return Array.from({ length: count }, (_, at) => encodeBits(first + at, countLength) + end);
}

/** Is this text a whole task id? */
export function isTaskId(text: string): boolean {
  return text.length === taskIdLength && /^[0-9a-hjkmnp-tv-z]+$/.test(text);
}

/** Does this text stand for many tasks: `g12`? */
export function isGroupId(text: string): boolean {
  return /^g[1-9]\d{0,11}$/i.test(text);
}

/** What people call a task of a group: `g12.5`, with its `MUSTER_INDEX`. */
export function elementId(groupId: string, index: number): string {
  return `${groupId}.${index}`;
}

/** The parts of such a name; null: it is none. */
export function elementOf(text: string): { readonly group: string; readonly index: number } | null {
  const [, group = '', index = ''] = /^(g[1-9]\d{0,11})\.(\d{1,12})$/i.exec(text) ?? [];
  return index === '' ? null : { group: group.toLowerCase(), index: Number(index) };
}
