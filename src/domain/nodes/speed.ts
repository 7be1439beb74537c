/** The scale on which nodes report the speed of one CPU. */

/** The range of a speed. 1 is a desktop CPU of about 2020, and 2 is twice as fast. */
export const speedRange = { minimum: 0.01, maximum: 100 } as const;

/** Formats a speed with two significant digits, such as `0.4×`. */
export function formatSpeed(speed: number): string {
  return `${Number(speed.toPrecision(2))}×`;
}
