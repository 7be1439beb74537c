/** Generates docs/reference/limits.md from the limit tables and their doc comments. */

import { readFileSync } from 'node:fs';
import { gatewayLimits } from '../../src/apps/gateway/limits.ts';
import { serviceLimits } from '../../src/apps/services/limits.ts';
import { slurmLimits } from '../../src/apps/slurm/limits.ts';
import { accountLimits } from '../../src/cluster/accounts/limits.ts';
import { eventLimits } from '../../src/cluster/events/limits.ts';
import {
  serfLimits,
  swimLimits,
  wireLimits,
} from '../../src/cluster/membership/gossip/model/wire/limits.ts';
import { packageLimits } from '../../src/core/packages/limits.ts';
import { policyLimits } from '../../src/core/policy/limits.ts';
import { poolLimits } from '../../src/core/pools/limits.ts';
import { clusterLimits } from '../../src/domain/cluster/limits.ts';
import { memoryLimits } from '../../src/domain/memory/limits.ts';
import { driverLimits } from '../../src/domain/runtimes/limits.ts';
import { taskLimits } from '../../src/domain/tasks/limits.ts';
import { mcpLimits } from '../../src/interfaces/mcp/limits.ts';
import { webLimits } from '../../src/interfaces/web/limits.ts';
import { formatDuration } from '../../src/lib/duration.ts';
import { limits } from '../../src/lib/limits.ts';
import { formatSize } from '../../src/lib/size.ts';
import { observabilityLimits } from '../../src/observability/limits.ts';
import { platformLimits } from '../../src/platform/limits.ts';
import { generatedFrom } from './generated-from.ts';

interface Section {
  readonly title: string;
  readonly source: string;
  readonly values: Readonly<Record<string, number>>;
}

const sections: readonly Section[] = [
  {
    title: 'Accounts and sign-in',
    source: 'src/cluster/accounts/limits.ts',
    values: accountLimits,
  },
  {
    title: 'Cluster membership and inventory',
    source: 'src/domain/cluster/limits.ts',
    values: clusterLimits,
  },
  { title: 'Tasks', source: 'src/domain/tasks/limits.ts', values: taskLimits },
  { title: 'Packages', source: 'src/core/packages/limits.ts', values: packageLimits },
  { title: 'Slurm’s commands', source: 'src/apps/slurm/limits.ts', values: slurmLimits },
  { title: 'Policies', source: 'src/core/policy/limits.ts', values: policyLimits },
  { title: 'Pools', source: 'src/core/pools/limits.ts', values: poolLimits },
  { title: 'Drivers and images', source: 'src/domain/runtimes/limits.ts', values: driverLimits },
  { title: 'Services', source: 'src/apps/services/limits.ts', values: serviceLimits },
  { title: 'Gateway', source: 'src/apps/gateway/limits.ts', values: gatewayLimits },
  { title: 'Remote memory', source: 'src/domain/memory/limits.ts', values: memoryLimits },
  { title: 'Events', source: 'src/cluster/events/limits.ts', values: eventLimits },
  {
    title: 'Alerts and logs',
    source: 'src/observability/limits.ts',
    values: observabilityLimits,
  },
  { title: 'MCP', source: 'src/interfaces/mcp/limits.ts', values: mcpLimits },
  { title: 'Web console', source: 'src/interfaces/web/limits.ts', values: webLimits },
  {
    title: 'API server, control link and store',
    source: 'src/platform/limits.ts',
    values: platformLimits,
  },
  { title: 'General', source: 'src/lib/limits.ts', values: limits },
  {
    title: 'Membership: failure detection (SWIM)',
    source: 'src/cluster/membership/gossip/model/wire/limits.ts',
    values: swimLimits,
  },
  {
    title: 'Membership: Serf',
    source: 'src/cluster/membership/gossip/model/wire/limits.ts',
    values: serfLimits,
  },
  {
    title: 'Membership: wire format',
    source: 'src/cluster/membership/gossip/model/wire/limits.ts',
    values: wireLimits,
  },
];

/** Renders the page: the name, value and doc comment of every limit. */
export function limitsPage(): string {
  return [
    generatedFrom('src/**/limits.ts'),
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
  return ['', `## ${title}`, '', '| Name | Value | Description |', '|---|---:|---|', ...rows];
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
