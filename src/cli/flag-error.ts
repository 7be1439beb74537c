/** Rewrites the API's range errors in terms of the flag that supplied the value. */
import type { Command } from 'commander';
import { formatDuration } from '../lib/duration.ts';
import { type MusterError, reworded } from '../lib/errors.ts';
import { formatSize } from '../lib/size.ts';

/** Returns the error unchanged unless it is a range error for the value of one of the command's flags. */
export function inTermsOfFlag(error: MusterError, command: Command): MusterError {
  const { field, range } = error.reason ?? {};
  if (field === undefined || range === undefined) return error;
  const { value, limit } = range;
  const flag = flagFor(command, field, value);
  if (flag === undefined) return error;
  return reworded(error, {
    message: `--${flag}: the value is out of range`,
    details: `expected ${withUnit(field, limit)} or ${value < limit ? 'more' : 'less'}`,
    suggestion: undefined,
  });
}

/**
 * Finds the flag that has this value and shares a word with the field. Of several, the closest name wins:
 * `--memory` for `resources/memory_bytes`, but `--gpu-memory` for `resources/gpu_memory_bytes`.
 */
function flagFor(command: Command, field: string, value: number): string | undefined {
  const fieldWords = new Set(field.split(/[/_]/));
  const shared = (flag: string) => flag.split('-').filter((word) => fieldWords.has(word)).length;
  return command.options
    .filter((option) => command.getOptionValue(option.attributeName()) === value)
    .map((option) => option.name())
    .filter((flag) => shared(flag) > 0)
    .toSorted((a, b) => shared(b) - shared(a) || a.length - b.length)[0];
}

function withUnit(field: string, value: number): string {
  if (field.endsWith('_ms')) return formatDuration(value);
  return field.endsWith('_bytes') ? formatSize(value) : String(value);
}
