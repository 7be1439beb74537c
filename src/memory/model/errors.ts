import { limits } from '../../lib/limits.ts';
import { type Allocation, leases, memoryErrors } from './frames.ts';

/** What people are told of a refusal, by its code, where there is nothing better to say. */
export const usualTexts: Readonly<Partial<Record<number, string>>> = {
  [memoryErrors.NOMEM]: 'this node has not so much memory to lend now',
  [memoryErrors.INVALID]: 'this request makes no sense',
  [memoryErrors.CORRUPT]: 'this region was damaged on the disk: its content is lost; free it',
  [memoryErrors.OVERFLOW]: 'that reaches past the end of the region',
  [memoryErrors.TIMEOUT]: 'the cluster did not answer in time: try again',
  [memoryErrors.NOTFOUND]: 'there is no such region here',
  [memoryErrors.DENIED]: 'that is not for you: ask its owner for a grant',
  [memoryErrors.QUOTA]: 'you have as much as one may have here',
  [memoryErrors.BUSY]: 'this node has too much to do: try again later',
};

/** The same of processes and GPUs. */
export const processTexts: Readonly<Partial<Record<number, string>>> = {
  [memoryErrors.NOMEM]: 'no machine of the cluster has what this process needs',
  [memoryErrors.INVALID]: 'this is no command, or asks for what cannot be',
  [memoryErrors.NOTFOUND]: 'there is no such process or GPU',
  [memoryErrors.DENIED]: 'processes are for who shows an API key, and are their own',
};

/** Why a region cannot be as it is wanted; undefined: as usual. */
export function problemOf(
  code: number,
  wanted: Allocation,
  name: string | null,
): string | undefined {
  if (code === memoryErrors.NOMEM && wanted.isPersistent) return noRoom;
  if (code === memoryErrors.DENIED && name === null) return noLease;
  return code === memoryErrors.INVALID ? whyNot(wanted) : undefined;
}

function whyNot({ size, lease, seconds }: Allocation): string {
  if (size < 1) return 'a region has a byte or more';
  if (size > limits.memoryRegionBytesMax) {
    const gib = limits.memoryRegionBytesMax / 2 ** 30;
    return `one region has at most ${gib} GiB: allocate several`;
  }
  if (lease === leases.time && seconds === 0) return 'a lease by time has a second or more';
  if (lease === leases.connection)
    return 'what survives its connection needs a lease: for a time, or until it is freed';
  return 'a lease is 0 (the connection), 1 (so many seconds) or 2 (until freed)';
}

export const notBoth =
  'a region survives a reboot on one machine, or is on two: not both. Leave one of them out';
export const notFar = 'memory of a GPU is nowhere else: no disk, no replica';
export const notOnGpu =
  'memory of a GPU is for who shows an API key first, with a lease of 1 or 2, and in no BATCH';
const noLease = 'say who you are first, with AUTH: else a region ends with its connection';
export const tooFar =
  'this region is elsewhere: over this node, 1 MiB of it is read or written at a time';
export const notWhom =
  'say who may read (1), write (2), do both (3) or nothing (0), as user:anna, key:ci or local';
export const notStored =
  'this node cannot store it: its disk is full, or refuses to write. Others may see it until a reboot';
export const notCopied =
  'no other machine has room for it now: with one less, it can be on this one alone';
export const notKnown =
  'the other machine with this region is gone, and the cluster does not answer: this may have happened';
/** Why a region is not on two machines, where it is not for want of room. */
export const copyTexts: Readonly<Partial<Record<number, string>>> = {
  [memoryErrors.TIMEOUT]: notKnown,
  [memoryErrors.DENIED]:
    'the cluster does not know that you are here: connect again, with an API key or the way that it shows',
};
export const lost =
  'the GPU that had this region was reset, or is gone: its content is lost; free it';
export const gone =
  'there is no such region here: what this node had is lost, by the end of its memory process or by its disk';
export const notBack =
  'this region is being read from the disk, or gets another size: try again in a moment';
export const notLong = 'in a BATCH, a region of more than 64 KiB keeps its size';
const noRoom = 'this node has not so much memory to lend now, or no room for it on its disk';
export const notLetIn = 'this key is not good, or not for memory: it needs the role submitter';
