/** Generates the /etc/hosts of every runtime that has no container engine to do so. */

export type HostEntry = readonly [name: string, address: string];

/** Joins lists of entries. A name keeps only the addresses of the first list that has it. */
export function mergeHosts(...lists: readonly (readonly HostEntry[])[]): readonly HostEntry[] {
  return lists.reduce((merged, list) => {
    const taken = new Map(merged);
    return [...merged, ...list.filter(([name]) => !taken.has(name))];
  }, []);
}

/** A linked service has its plain name and its name in the LAN. */
export function linkEntries(links: readonly HostEntry[]): readonly HostEntry[] {
  return links.flatMap(([name, address]) =>
    [name, `${name}.local`].map((it) => [it, address] as const),
  );
}

/**
 * Returns a file in which `hostname` always resolves, because many programs look it up at startup.
 * @param base The node's own file. The entries replace its addresses, such as 127.0.1.1 for a node's name.
 */
export function renderHosts(
  hostname: string,
  entries: readonly HostEntry[],
  base = '127.0.0.1 localhost\n::1 localhost',
): string {
  const replaced = new Map(entries);
  const kept = base
    .split('\n')
    .map((line) => (line.replace(/#.*/, '').match(/\S+/g) ?? []).filter((it) => !replaced.has(it)))
    .filter((words) => words.length > 1);
  const lines = [...kept, ...entries.map(([name, address]) => [address, name])];
  if (!lines.some((words) => words.includes(hostname))) lines.push(['127.0.0.1', hostname]);
  return lines.map((words) => `${words.join(' ')}\n`).join('');
}
