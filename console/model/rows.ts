/** Reads the rows of a list for its export. */

/** Reads a list page by page. `total` counts the items of all pages. */
export async function allPages<Item>(
  read: (page: number) => Promise<{ readonly items: readonly Item[]; readonly total: number }>,
): Promise<readonly Item[]> {
  const all: Item[] = [];
  for (let page = 1; ; page++) {
    const { items, total } = await read(page);
    for (const item of items) all.push(item);
    if (items.length === 0 || all.length >= total) return all;
  }
}
