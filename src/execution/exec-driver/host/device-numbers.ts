/** Decodes device numbers. */

/** Splits a device number into major and minor, as the inverse of makedev(3). */
export function deviceNumbers(device: number): { readonly major: number; readonly minor: number } {
  const high = Math.floor(device / 2 ** 32);
  const low = device % 2 ** 32;
  const middle = Math.floor(low / 2 ** 8) % 2 ** 12;
  const end = low % 2 ** 8;
  return {
    major: middle + (high >>> 12) * 2 ** 12,
    minor: end + Math.floor(low / 2 ** 20) * 2 ** 8,
  };
}
