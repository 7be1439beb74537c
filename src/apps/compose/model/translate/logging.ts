/** Translates `logging` into a limit on the stored output. Muster forwards to no logging driver. */

import { taskLimits } from '../../../../domain/tasks/limits.ts';
import type { Value } from '../loader/value.ts';
import type { KeyReader } from './draft.ts';

/** The defaults of Docker's `local` driver. `json-file` has one file, and no default size. */
const localDefaults = { fileBytes: 20 << 20, files: 5 };

export const readLogging: KeyReader = (value, { spec }) => {
  const { driver, options } = value.fields('driver', 'options');
  const name = driver?.text() || 'json-file';
  if (!['json-file', 'local', 'none'].includes(name))
    driver?.note(`output is not forwarded to ${name}; read it with muster projects logs`);
  const bytes = name === 'none' ? 0 : storedBytes(options, name === 'local');
  if (bytes !== undefined)
    spec.limits = { ...spec.limits, output_bytes: Math.min(bytes, taskLimits.outputBytesMax) };
};

function storedBytes(options: Value | undefined, isLocal: boolean): number | undefined {
  const option = (name: string) => (options?.get(name)?.data ? options.get(name) : undefined);
  const size = option('max-size');
  if (size?.data === '-1') return Number.POSITIVE_INFINITY;
  const defaults = isLocal ? localDefaults : undefined;
  const fileBytes = size?.bytes() || defaults?.fileBytes;
  const files = option('max-file')?.integer(1) ?? defaults?.files ?? 1;
  return fileBytes && fileBytes * files;
}
