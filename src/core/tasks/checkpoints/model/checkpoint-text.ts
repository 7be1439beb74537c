/** Describes the stored checkpoint of a task, for the CLI and the console. */
import { formatSize } from '../../../../lib/size.ts';

export function checkpointText(
  checkpoint: {
    readonly path: string;
    readonly saved_at: string | null;
    readonly attempt: number | null;
    readonly files: number;
    readonly size_bytes: number;
    readonly problem: string | null;
    readonly omitted?: string;
  },
  formatTime: (iso: string) => string,
): string {
  const { path, saved_at: savedAt, attempt, files, size_bytes: bytes, problem } = checkpoint;
  const origin = attempt === null ? 'an earlier task' : `attempt ${attempt}`;
  const state =
    savedAt === null
      ? 'not saved yet'
      : `${files} file${files === 1 ? '' : 's'}, ${formatSize(bytes)}, saved at ${formatTime(savedAt)} by ${origin}`;
  const omitted = checkpoint.omitted ? `, without ${checkpoint.omitted}` : '';
  return `${path}: ${state}${omitted}${problem === null ? '' : `; ${problem}`}`;
}
