/** Generates docs/reference/limits.md from the limit tables and their doc comments. */
import { readFileSync } from 'node:fs';
import { serfLimits, swimLimits, wireLimits } from '../../src/cluster/gossip/model/wire/limits.ts';
import { formatDuration } from '../../src/lib/duration.ts';
import { limits } from '../../src/lib/limits.ts';
import { formatSize } from '../../src/lib/size.ts';
import { generatedFrom } from './generated-from.ts';

interface Section {
  readonly title: string | null;
  readonly source: string;
  readonly values: Readonly<Record<string, number>>;
}

const sections: readonly Section[] = [
  { title: null, source: 'src/lib/limits.ts', values: limits },
  {
    title: 'Membership: failure detection (SWIM)',
    source: 'src/cluster/gossip/model/wire/limits.ts',
    values: swimLimits,
  },
  {
    title: 'Membership: Serf',
    source: 'src/cluster/gossip/model/wire/limits.ts',
    values: serfLimits,
  },
  {
    title: 'Membership: wire format',
    source: 'src/cluster/gossip/model/wire/limits.ts',
    values: wireLimits,
  },
];

/** Renders the page: the name, value and doc comment of every limit. */
export function limitsPage(): string {
  return [
    generatedFrom(...new Set(sections.map(({ source }) => source))),
    '',
    '# Limits',
    '',
    'This page lists the built-in limits and describes what happens when each is reached.',
    ...sections.flatMap(table),
    '',
  ].join('\n');
}

function table({ title, source, values }: Section): readonly string[] {
  const code = readFileSync(new URL(`../../${source}`, import.meta.url), 'utf8');
  const rows = Object.entries(values).map(
    ([name, value]) =>
      `| \`${name}\` | ${formatValue(name, value)} | ${commentAbove(code, name, source)} |`,
  );
  const heading = title === null ? [] : ['', `## ${title}`];
  return [...heading, '', '| Name | Value | Description |', '|---|---:|---|', ...rows];
}

function formatValue(name: string, value: number): string {
  if (/Bytes(Max|Min|Default)$/.test(name)) return formatSize(value);
  if (/Ms(Max|Min|Default)$/.test(name)) return formatDuration(value);
  return value.toLocaleString('en');
}

/** @throws Error if the limit has no doc comment. */
function commentAbove(code: string, name: string, source: string): string {
  const before = code.slice(0, code.search(new RegExp(`^  ${name}:`, 'm')));
  const comment = /\/\*\*((?:(?!\*\/)[\s\S])*)\*\/\s*$/.exec(before)?.[1];
  if (comment === undefined) throw new Error(`${source}: ${name} has no doc comment`);
  const text = comment.replaceAll(/\s*\n\s*\*\s?/g, ' ').trim();
  return text.replaceAll('|', '\\|');
}
