/** The speed that a node reports for one of its CPUs. */
import { type Static, Type } from '../../lib/schema.ts';

/** The range of a speed. 1 is a desktop CPU of about 2020, and 2 is twice as fast. */
export const speedRange = { minimum: 0.01, maximum: 100 } as const;

export const SpeedReport = Type.Object({
  value: Type.Number(speedRange),
  /** False if the node's owner has set the value with `worker.speed`. */
  is_measured: Type.Boolean(),
});
export type SpeedReport = Static<typeof SpeedReport>;

/** Formats a speed with two significant digits, such as `0.4×`. */
export function formatSpeed(speed: number): string {
  return `${Number(speed.toPrecision(2))}×`;
}
