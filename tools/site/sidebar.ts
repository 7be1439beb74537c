/** Derives the site's sidebar from the index, docs/contents.md. */
import type { DefaultTheme } from 'vitepress';

/**
 * Returns one group per section of the index, with the pages in its list.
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
      items: [...section.matchAll(/^- \[(.+?)\]\((\w[\w/-]*\.md)\)/gm)].map(
        ([, text = '', path]) => ({ text, link: `/${path}` }),
      ),
    }));
  const listed = new Set(groups.flatMap(({ items }) => items.map(({ link }) => link)));
  const missing = pages.filter(
    (path) => !['README.md', 'contents.md'].includes(path) && !listed.has(`/${path}`),
  );
  if (missing.length > 0)
    throw new Error(`add these pages to a list in docs/contents.md: ${missing.join(', ')}`);
  return groups;
}
