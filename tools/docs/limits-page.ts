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
    title: 'Membership: who is alive',
    source: 'src/cluster/gossip/model/wire/limits.ts',
    values: swimLimits,
  },
  {
    title: 'Membership: Serf',
    source: 'src/cluster/gossip/model/wire/limits.ts',
    values: serfLimits,
  },
  {
    title: 'Membership: its bytes',
    source: 'src/cluster/gossip/model/wire/limits.ts',
    values: wireLimits,
  },
];

/** docs/reference/limits.md: every bound, its value, and the comment that stands above it. */
export function limitsPage(): string {
  return [
    generatedFrom(...new Set(sections.map(({ source }) => source))),
    '',
    '# Limits',
    '',
    'Everything in Muster is bounded. These are the bounds, and what happens at them.',
    ...sections.flatMap(table),
    '',
  ].join('\n');
}

function table({ title, source, values }: Section): readonly string[] {
  const code = readFileSync(new URL(`../../${source}`, import.meta.url), 'utf8');
  const rows = Object.entries(values).map(
    ([name, value]) =>
      `| \`${name}\` | ${shown(name, value)} | ${commentAbove(code, name, source)} |`,
  );
  const heading = title === null ? [] : ['', `## ${title}`];
  return [...heading, '', '| name | value | meaning |', '|---|---:|---|', ...rows];
}

function shown(name: string, value: number): string {
  if (/Bytes(Max|Min|Default)$/.test(name)) return formatSize(value);
  if (/Ms(Max|Min|Default)$/.test(name)) return formatDuration(value);
  return value.toLocaleString('en');
}

/** @throws Error when the limit has no doc comment: then its behaviour is not stated. */
function commentAbove(code: string, name: string, source: string): string {
  const before = code.slice(0, code.search(new RegExp(`^  ${name}:`, 'm')));
  const comment = /\/\*\*((?:(?!\*\/)[\s\S])*)\*\/\s*$/.exec(before)?.[1];
  if (comment === undefined) throw new Error(`${source}: say above ${name} what it bounds`);
  const text = comment.replaceAll(/\s*\n\s*\*\s?/g, ' ').trim();
  return text.replaceAll('|', '\\|');
}
