/** Decides what fits on the disks of a node. */

import type { DiskSpace, PartFacts } from '../../../execution/volumes/model/jobs.ts';
import { sum } from '../../volumes/model/sum.ts';

/** The parts that get no stage. Stages, smallest first, leave half of the free space to the applications. */
export function oversizedParts<Part extends Pick<PartFacts, 'bytes' | 'disk' | 'free_bytes'>>(
  parts: readonly Part[],
): readonly Part[] {
  const used = new Map<string, number>();
  return parts
    .toSorted((a, b) => a.bytes - b.bytes)
    .filter(({ bytes, disk, free_bytes: free }) => {
      const total = (used.get(disk) ?? 0) + bytes;
      used.set(disk, total);
      return total > free / 2;
    });
}

export interface Replacement {
  /** The size of the new files. */
  readonly bytes: number;
  /** The target, with the size of the files that are replaced. */
  readonly facts: PartFacts;
  /** Whether restic writes to the target itself, which is possible only in place. */
  readonly isDirect?: boolean;
}

export const isRenamed = ({ facts }: Replacement) => facts.method === 'rename' && !facts.is_file;

/** The disk that receives the fetched files. */
export const diskOf = ({ facts, isDirect }: Replacement): DiskSpace =>
  (isDirect && facts.direct) || facts;

/** Without renames, the old files are duplicated, and the new ones exist twice. */
function neededFor(part: Replacement): number {
  const { bytes, facts } = part;
  if (isRenamed(part) || part.isDirect) return bytes;
  return (
    bytes + (facts.method === 'copy between disks' ? facts.bytes : Math.max(bytes, facts.bytes))
  );
}

const freedBy = ({ facts }: Replacement) => facts.bytes - facts.linked_bytes;

/** For each disk, what a restore needs, and the parts whose present files must be deleted first. */
export function planSpace<Part extends Replacement>(parts: readonly Part[]) {
  return [...Map.groupBy(parts, (it) => diskOf(it).disk).values()].map((own) => {
    const freeBytes = Math.min(...own.map((it) => diskOf(it).free_bytes));
    const neededBytes = sum(own.map(neededFor));
    const inPlace = own.filter(({ isDirect }) => isDirect);
    // The other parts are fetched before anything is deleted.
    const fits = () =>
      neededBytes === 0 ||
      neededBytes - Math.min(sum(inPlace.map(neededFor)), sum(inPlace.map(freedBy))) <= freeBytes;
    for (const part of own.filter(isRenamed).toSorted((a, b) => b.bytes - a.bytes))
      if (!fits()) inPlace.push(part);
    return { parts: own, neededBytes, freeBytes: Math.max(0, freeBytes), inPlace, fits: fits() };
  });
}

/** Restores parts directly, largest first, until their copies no longer prevent the restore. */
export function withDirectParts<Part extends Replacement>(parts: readonly Part[]): readonly Part[] {
  const [next] = planSpace(parts)
    .flatMap(({ parts: own, fits, neededBytes, freeBytes }) =>
      // An empty target loses nothing, so it also goes before a part that would be deleted.
      own.filter(({ facts }) => !fits || (facts.is_empty && neededBytes > freeBytes)),
    )
    .filter((it) => it.facts.direct && !it.facts.is_file && !it.isDirect && !isRenamed(it))
    .toSorted((a, b) => neededFor(b) - neededFor(a));
  if (next === undefined) return parts;
  return withDirectParts(parts.map((it) => (it === next ? { ...it, isDirect: true } : it)));
}
