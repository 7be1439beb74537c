/** Generator of the Compose file reference. */
import { serviceKeys } from '../../src/apps/compose/model/translate/service-keys.ts';
import { composeDifferences } from './compose-differences.ts';
import { generatedFrom } from './generated-from.ts';

const sections = [
  ['yes', 'Supported', 'These keys mean what the Compose specification says.'],
  [
    'privileged',
    'Privileged',
    'These keys need an admin and a managed node. Except for a build, each also needs an approval.',
  ],
  ['mapped', 'Mapped', 'These keys are accepted, and the plan prints what Muster does instead.'],
  ['no', 'Rejected', 'Muster reports these keys with their line, and deploys nothing.'],
] as const;

/** Generates docs/reference/compose.md, which lists every key of a Compose service. */
export function composePage(): string {
  return [
    generatedFrom('src/apps/compose/model/translate/service-keys.ts'),
    '',
    '# Compose keys',
    '',
    'This page lists the keys of a service. An unknown key is an error, and `x-…` keys are ignored. For top-level keys and usage, see',
    '[Run a Compose project](../guides/compose.md).',
    '',
    ...sections.flatMap(([support, title, introduction]) => [
      `## ${title}`,
      '',
      introduction,
      '',
      '| Key | Details |',
      '|---|---|',
      ...Object.entries(serviceKeys)
        .filter(([, key]) => key.support === support)
        .toSorted(([a], [b]) => a.localeCompare(b))
        .map(([name, { description }]) => `| \`${name}\` | ${description} |`),
      '',
    ]),
    '## Differences in behaviour',
    '',
    'A test suite runs the same projects under Docker Compose and under Muster, on a node with root whose owner deploys them. It fails',
    'on any difference other than these. See also [project networks](../guides/project-networks.md#differences-from-docker).',
    '',
    '| Difference | Reason |',
    '|---|---|',
    ...composeDifferences.map(({ description, reason }) => `| ${description} | ${reason} |`),
    '',
  ].join('\n');
}
