/**
 * Repository rules for all files: line length, leftover markers, machine-specific text, modes and
 * sizes.
 */
import { type Finding, matchesByLine, root, type SourceFile } from './source.ts';

/** The formatter wraps code at 100 columns. Comments may be slightly longer. */
const lineLengthMax = 110;
const fileBytesMax = 1 << 20;

// The brackets keep these patterns from matching this file.

/** Words that mark unfinished work. */
const leftovers = /\b(FIXM[E]|TOD[O]|XX[X])\b/g;

/** Package registry hosts. The build environment chooses the registry. */
const registryHosts = /registry[.]npmjs[.]|registry[.]yarnpkg[.]|deb[.]debian[.]/g;

/** Paths specific to the current machine. */
const machinePaths = ['src', 'tests', 'node_modules'].map((name) => `${root}/${name}`);

/**
 * Finds overlong comment lines, except those with a URL. Code is left to the formatter, which keeps
 * only literals long.
 */
export function lineLength(files: readonly SourceFile[]): readonly Finding[] {
  return files
    .filter(({ path }) => /\.([jt]sx?|sh|css)$/.test(path))
    .flatMap(({ path, text }) =>
      text.split('\n').flatMap((line, index) => {
        const isComment = /^\s*(\/\/|\/\*|\*|#)/.test(line);
        if (!isComment || line.length <= lineLengthMax || /https?:\/\//.test(line)) return [];
        const message = `wrap this line: it has ${line.length} characters, the limit is ${lineLengthMax}`;
        return [{ path, line: index + 1, message }];
      }),
    );
}

/** Finds markers of unfinished work. */
export function leftoverMarks(files: readonly SourceFile[]): readonly Finding[] {
  return find(files, leftovers, (mark) => `finish the work, or open an issue and remove ${mark}`);
}

/** Finds paths and registry hosts that are specific to a developer's machine or network. */
export function leaks(files: readonly SourceFile[]): readonly Finding[] {
  const paths = machinePaths.flatMap((machinePath) =>
    find(files, new RegExp(`${RegExp.escape(machinePath)}\\b`, 'g'), (path) => {
      return `${path} is specific to this machine: use a path relative to the repository`;
    }),
  );
  const hosts = find(files, registryHosts, (host) => {
    return `${host} is a registry host: leave the choice to npm's or apt's configuration`;
  });
  return [...paths, ...hosts];
}

/** Finds scripts that are not executable, other files that are, and large files. */
export function fileModes(files: readonly SourceFile[]): readonly Finding[] {
  return files.flatMap(({ path, text, isExecutable, sizeBytes }) => {
    const messages = [];
    const isScript = text.startsWith('#!');
    if (isScript && !isExecutable) messages.push(`script is not executable: chmod +x ${path}`);
    if (!isScript && isExecutable)
      messages.push(`executable file is not a script: chmod -x ${path}`);
    if (sizeBytes > fileBytesMax) messages.push('file exceeds 1 MiB: generate it or remove it');
    return messages.map((message) => ({ path, line: 1, message }));
  });
}

function find(
  files: readonly SourceFile[],
  pattern: RegExp,
  message: (found: string) => string,
): readonly Finding[] {
  return files.flatMap(({ path, text }) =>
    [...matchesByLine(text, pattern)].map(([found, line]) => ({
      path,
      line,
      message: message(found),
    })),
  );
}
