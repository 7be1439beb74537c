/** Reads the `HEALTHCHECK` of an image. The image is untrusted, so every value is validated and bounded. */
import { optional, Type } from '../../lib/schema.ts';
import { matches } from '../../lib/validate.ts';
import { driverLimits } from './limits.ts';

/** The health check of an image, with the field names of a task's `health`. */
export type ImageCheck =
  | {
      readonly command: string[];
      readonly interval_ms?: number;
      readonly timeout_ms?: number;
      readonly start_period_ms?: number;
      readonly start_interval_ms?: number;
      readonly retries?: number;
    }
  /** The image has a check that cannot be run. */
  | { readonly problem: string };

/** The fields of an image's configuration that define its health check. */
export interface CheckConfig {
  readonly Healthcheck?: unknown;
  readonly Shell?: unknown;
}

const Words = Type.Union([Type.Null(), Type.Array(Type.String())]);
/** Durations are in nanoseconds, and 0 selects the default. */
const Healthcheck = Type.Object(
  optional({
    Test: Words,
    Interval: Type.Number(),
    Timeout: Type.Number(),
    StartPeriod: Type.Number(),
    StartInterval: Type.Number(),
    Retries: Type.Number(),
  }),
);

const minuteMs = 60_000;
/** A shorter interval would let an image keep the node busy with starting processes. */
const durationMsMin = 1000;

/** Returns null if the image has no health check, or turns it off with `NONE`. */
export function imageCheckOf({ Healthcheck: check, Shell: shell }: CheckConfig): ImageCheck | null {
  if (check === undefined || check === null) return null;
  if (!matches(Healthcheck, check)) return { problem: 'a field has the wrong type' };
  const [kind = 'NONE', ...words] = check.Test ?? [];
  if (kind === 'NONE') return null;
  if (kind !== 'CMD' && kind !== 'CMD-SHELL')
    return { problem: 'the test does not start with CMD, CMD-SHELL or NONE' };
  if (words.length === 0) return { problem: 'the test has no command' };
  const interpreter = matches(Words, shell) && shell?.length ? shell : ['/bin/sh', '-c'];
  const command = kind === 'CMD' ? words : [...interpreter, ...words];
  if (command.join(' ').length > driverLimits.imageCheckLengthMax)
    return { problem: `the command has more than ${driverLimits.imageCheckLengthMax} characters` };
  if (command.some((word) => word.includes('\0')))
    return { problem: 'the command contains a NUL character' };
  const { Interval = 0, Timeout = 0, StartPeriod = 0, StartInterval = 0, Retries = 0 } = check;
  const ms = (ns: number, msMax: number) =>
    Math.min(Math.max(Math.round(ns / 1e6), durationMsMin), msMax);
  return {
    command,
    ...(Interval > 0 && { interval_ms: ms(Interval, 60 * minuteMs) }),
    ...(Timeout > 0 && { timeout_ms: ms(Timeout, 10 * minuteMs) }),
    ...(StartPeriod > 0 && { start_period_ms: ms(StartPeriod, 60 * minuteMs) }),
    ...(StartInterval > 0 && { start_interval_ms: ms(StartInterval, 60 * minuteMs) }),
    ...(Retries >= 1 && { retries: Math.min(Math.floor(Retries), 1000) }),
  };
}
