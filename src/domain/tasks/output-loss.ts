/** Classifies failed writes to the log of a service, and words the line that marks the gap. */

export const outputLosses = ['disk_full', 'write_failed'] as const;
/** Why a node cannot write the log of a replica. */
export type OutputLoss = (typeof outputLosses)[number];

export function outputLossOf(error: unknown): OutputLoss {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  return code === 'ENOSPC' || code === 'EDQUOT' ? 'disk_full' : 'write_failed';
}

const causes = {
  disk_full: 'the disk of the node was full',
  write_failed: 'the node could not write to its disk',
  detached: 'the connection to the container engine was interrupted',
};

export function gapLine(cause: keyof typeof causes): string {
  return `muster: output is missing here, because ${causes[cause]}\n`;
}
