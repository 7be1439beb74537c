/** Checks the built site. VitePress itself checks neither anchors nor the navigation. */

const origin = 'https://site.invalid';

/**
 * Lists links to missing files or anchors, and resources that a page would load from another host.
 * @param files Content by path, relative to the site's root.
 */
export function brokenLinks(files: ReadonlyMap<string, Buffer>): string[] {
  const pages = new Map(
    [...files].flatMap(([path, bytes]) => (path.endsWith('.html') ? [[path, String(bytes)]] : [])),
  );
  const isValid = (tag: string | undefined, url: URL) => {
    if (url.protocol === 'data:') return true;
    if (url.origin !== origin || !url.pathname.startsWith('/docs/')) return tag === 'a';
    const target = url.pathname.slice('/docs/'.length).replace(/(^|\/)$/, '$1index.html');
    if (url.hash === '') return files.has(target);
    return pages.get(target)?.includes(` id="${decodeURIComponent(url.hash.slice(1))}"`) === true;
  };
  return [...pages].flatMap(([path, text]) =>
    [...text.matchAll(/<(\w+)\b[^<>]*? (?:href|src)="([^"]+)"/g)]
      .filter(([, tag, link = '']) => !isValid(tag, new URL(link, `${origin}/docs/${path}`)))
      .map(([, , link]) => `${path}: ${link}`),
  );
}
