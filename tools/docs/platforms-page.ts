/** Generates the machine matrix in docs/getting-started/platforms.md. The rest is hand-written. */
import { readFileSync } from 'node:fs';
import { matrix } from '../../tests/machines/matrix.ts';
import { type MachineKind, steps } from '../../tests/machines/support/machine-kind.ts';
import type { Outcome } from '../../tests/machines/support/outcome.ts';
import { generatedFrom } from './generated-from.ts';

const startMarker = generatedFrom('tests/machines/matrix.ts');
const endMarker = '<!-- End of the generated section. -->';

export function platformsPage(): string {
  const page = readFileSync(
    new URL('../../docs/getting-started/platforms.md', import.meta.url),
    'utf8',
  );
  const start = page.indexOf(startMarker);
  const end = page.indexOf(endMarker);
  if (start < 0 || end < start)
    throw new Error(`platforms.md must contain ${startMarker} and then ${endMarker}`);
  const blocks = [startMarker, ...matrixBlocks(Object.values(matrix)), page.slice(end)];
  return page.slice(0, start) + blocks.join('\n\n');
}

function matrixBlocks(kinds: readonly MachineKind[]): readonly string[] {
  const all = kinds.flatMap(({ outcomes }) => steps.flatMap(([step]) => outcomes[step] ?? []));
  const notes = [...new Set(all.map(({ summary }) => summary))];
  const cell = (outcome: Outcome | undefined) => {
    if (outcome === undefined) return 'Works';
    const label = outcome.type === 'rejected' ? 'Rejected' : '**Fails**';
    return `${label} (${notes.indexOf(outcome.summary) + 1})`;
  };
  return [
    table(
      ['Machine', ...steps.map(([, heading]) => heading)],
      kinds.map(({ title, outcomes, unobserved }) => [
        title,
        ...steps.map(([step]) => (unobserved?.includes(step) ? 'Not run' : cell(outcomes[step]))),
      ]),
    ),
    notes.map((note, index) => `${index + 1}. ${note}`).join('\n'),
    table(
      ['Machine', 'What the test runs', 'Imitates (not tested itself)'],
      kinds.map(({ title, description, imitates = '' }) => [title, description, imitates]),
    ),
  ];
}

function table(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]) => `| ${cells.join(' | ')} |`;
  return [line(headings), `${'|---'.repeat(headings.length)}|`, ...rows.map(line)].join('\n');
}
