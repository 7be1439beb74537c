/** Describes a backup, for the CLI and the console. */
import { shellWords } from '../../../lib/command-text.ts';

/** Warns of a repository that one failure would destroy together with the data. */
export const sharingNotesOf = ({
  colocation,
}: {
  readonly colocation: 'disk' | 'node' | null;
}): string[] =>
  colocation === null ? [] : [`the backup is on the same ${colocation} as its data`];

/** The warning for turning off a backup, if that leaves only repositories without a schedule. */
export function lastScheduleNotes(
  ended: { readonly name: string; readonly to: string; readonly schedule: string | null },
  all: readonly (typeof ended)[],
): readonly string[] {
  const { name, to, schedule } = ended;
  const others = all.filter((it) => it.name === name && it.to !== to);
  const [next] = others;
  if (schedule === null || next === undefined || others.some((it) => it.schedule)) return [];
  const command = shellWords(['muster', 'backup', name, '--to', next.to, '--schedule', schedule]);
  return [`that ends the last schedule of ${name}; to continue it, run \`${command}\``];
}
