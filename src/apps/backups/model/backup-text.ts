/** Describes a backup, for the CLI and the console. */

/** Warns of a repository that one failure would destroy together with the data. */
export const sharingNotesOf = ({
  shares,
}: {
  readonly shares: 'disk' | 'node' | null;
}): string[] => (shares === null ? [] : [`the backup is on the same ${shares} as its data`]);
