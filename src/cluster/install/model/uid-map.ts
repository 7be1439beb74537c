/** Recognises a container that has too few user ids for a node that is started as root. */

/** The ids of containers and attempts; see `id-ranges.ts` and `uid-range.ts` in src/execution. */
const firstId = 0x7000_0000;
const lastId = 2 ** 31 - 1;

export const tooFewUids = {
  message: 'tasks cannot run on a node that root starts here: this container has too few user ids',
  suggestion: `run sudo muster setup --no-start, and then, as an ordinary user, muster daemon install; or map the user and group ids ${firstId} to ${lastId} into the container`,
};

/** @param uidMap The content of /proc/self/uid_map. Undefined if the kernel has no user namespaces. */
export function hasTaskUids(uidMap: string | undefined): boolean {
  if (uidMap === undefined) return true;
  return uidMap.split('\n').some((line) => {
    const [first = 0, , count = 0] = line.trim().split(/\s+/).map(Number);
    return first <= firstId && first + count > lastId;
  });
}
