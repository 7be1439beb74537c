/** Checks relative links in Markdown files. */
import { posix } from 'node:path';
import { type Finding, lineAt, type SourceFile } from './source.ts';

/** Finds links to files, directories or headings that do not exist. */
export function docLinks(files: readonly SourceFile[]): readonly Finding[] {
  const texts = new Map(files.map(({ path, text }) => [path, text]));
  const exists = (target: string, anchor: string | undefined) => {
    const text = texts.get(target);
    if (text === undefined) return files.some(({ path }) => path.startsWith(`${target}/`));
    return anchor === undefined || anchorsOf(text).includes(anchor);
  };
  return files
    .filter(({ path }) => path.endsWith('.md'))
    .flatMap(({ path, text }) =>
      [...text.matchAll(/\]\(([\w./-]*)(?:#([\w-]+))?\)/g)].flatMap((match) => {
        const [link, file = '', anchor] = match;
        const target = file === '' ? path : posix.join(posix.dirname(path), file);
        if (exists(target.replace(/\/$/, ''), anchor)) return [];
        const message = `the link target ${link.slice(2, -1)} does not exist`;
        return [{ path, line: lineAt(text, match.index), message }];
      }),
    );
}

/** Returns the anchors that GitHub generates for a page's headings. */
function anchorsOf(markdown: string): readonly string[] {
  return [...markdown.matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  );
}
