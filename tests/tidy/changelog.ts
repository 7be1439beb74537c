/** Repository rule: the changelog follows Keep a Changelog. */
import type { Finding, SourceFile } from './source.ts';

const path = 'CHANGELOG.md';
const sections = ['Added', 'Changed', 'Deprecated', 'Removed', 'Fixed', 'Security'];
const release = /^## \[(Unreleased|\d+\.\d+\.\d+)\]( - \d{4}-\d{2}-\d{2})?$/;

/** Finds changelog headings that do not follow https://keepachangelog.com. */
export function changelog(files: readonly SourceFile[]): readonly Finding[] {
  const text = files.find((file) => file.path === path)?.text;
  if (text === undefined) return [{ path, line: 1, message: 'the changelog is missing' }];
  const lines = text.split('\n');
  const headings = lines.flatMap((line, index) =>
    /^###? /.test(line) ? [{ line: index + 1, heading: line }] : [],
  );
  const findings = headings.flatMap(({ line, heading }) => {
    const message = checkHeading(heading);
    return message === undefined ? [] : [{ path, line, message }];
  });
  const releases = headings.filter(({ heading }) => heading.startsWith('## '));
  if (releases[0]?.heading !== '## [Unreleased]') {
    const message = 'start with "## [Unreleased]", for changes since the last release';
    findings.unshift({ path, line: releases[0]?.line ?? 1, message });
  }
  return findings;
}

function checkHeading(heading: string): string | undefined {
  if (heading.startsWith('## ')) {
    const match = release.exec(heading);
    // Every release must have a date, and Unreleased must not.
    if (match !== null && (match[1] === 'Unreleased') === (match[2] === undefined))
      return undefined;
    return 'write "## [1.2.3] - 2026-01-31" or "## [Unreleased]"';
  }
  if (sections.includes(heading.replace(/^### /, ''))) return undefined;
  return `use one of ${sections.join(', ')}`;
}
