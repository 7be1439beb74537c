/** Derives the site's sidebar from the index, docs/README.md. */
import type { DefaultTheme } from 'vitepress';

/**
 * Returns one group per section of the index, with the pages in the first column of its table.
 * @param pages Paths of all Markdown files, relative to docs/.
 * @throws If the index omits a page.
 */
export function sidebarOf(index: string, pages: readonly string[]): DefaultTheme.SidebarItem[] {
  const groups = index
    .split(/^## /m)
    .slice(1)
    .map((section) => ({
      text: section.slice(0, section.indexOf('\n')),
      collapsed: false,
      items: [...section.matchAll(/^\| \[(.+?)\]\((\w[\w/-]*\.md)\)/gm)].map(
        ([, text = '', path]) => ({ text, link: `/${path}` }),
      ),
    }));
  const listed = new Set(groups.flatMap(({ items }) => items.map(({ link }) => link)));
  const missing = pages.filter((path) => path !== 'README.md' && !listed.has(`/${path}`));
  if (missing.length > 0)
    throw new Error(`add these pages to a table in docs/README.md: ${missing.join(', ')}`);
  return groups;
}
