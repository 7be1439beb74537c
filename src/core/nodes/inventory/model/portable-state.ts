/** Parses the power state and the idle time that Windows and macOS report. */
import type { PowerState } from './sensors.ts';

const unknown = 255;
const noBatteryFlag = 128;

/** Parses SYSTEM_POWER_STATUS. As on Linux, the result is empty for a machine without a battery. */
export function parseWindowsPower([
  line = unknown,
  flags = unknown,
  percent = unknown,
]: Uint8Array): PowerState {
  if ((flags & noBatteryFlag) !== 0) return {};
  return {
    ...(percent <= 100 && { battery: percent }),
    ...(line !== unknown && { mains: line === 1 }),
  };
}

/** Parses the output of `pmset -g batt`. */
export function parsePmset(text: string): PowerState {
  const [, percent] = /^ -.*\s(\d{1,3})%;/m.exec(text) ?? [];
  if (percent === undefined) return {};
  const [, source] = /drawing from '(.+)'/i.exec(text) ?? [];
  return {
    battery: Number(percent),
    ...(source !== undefined && { mains: source === 'AC Power' }),
  };
}

/** Parses the output of `ioreg -r -c IOHIDSystem -d 1`, which counts nanoseconds. */
export function parseIoregIdleMs(text: string): number | undefined {
  const [, nanoseconds] = /"HIDIdleTime" = (\d+)/.exec(text) ?? [];
  return nanoseconds === undefined ? undefined : Math.floor(Number(nanoseconds) / 1e6);
}

/** Returns the memory that programs can use without swapping, from the output of `vm_stat`. */
export function parseVmStat(text: string): number | undefined {
  const [, pageBytes] = /page size of (\d+) bytes/.exec(text) ?? [];
  const counts = [...text.matchAll(/^Pages (?:free|inactive|speculative):\s+(\d+)/gm)];
  if (pageBytes === undefined || counts.length === 0) return undefined;
  return counts.reduce((sum, [, pages]) => sum + Number(pages) * Number(pageBytes), 0);
}
