/** Renders the stored benchmark results as bar charts. */
import {
  type Figure,
  formatGoal,
  formatValue,
  isMissed,
  type Run,
} from '../../bench/support/results.ts';

/** Returns Markdown with one section per benchmark. Its figures share a scale if they share a unit. */
export function benchmarkCharts(runs: Readonly<Record<string, Run>>): string {
  const sections = Object.entries(runs).map(([benchmark, { date, cores, figures }]) => {
    const bars = figures.map((figure) => {
      const comparable = figures.filter(({ unit }) => unit === figure.unit);
      return bar(figure, Math.max(...comparable.flatMap((one) => [one.value, goalOf(one) ?? 0])));
    });
    return [`### ${benchmark}`, `Measured on ${date} with ${cores} cores.`, ...bars].join('\n\n');
  });
  return sections.join('\n\n');
}

function goalOf({ goal }: Figure): number | undefined {
  return goal && ('min' in goal ? goal.min : goal.max);
}

function bar(figure: Figure, scaleMax: number): string {
  const percent = (value: number) => `${((100 * value) / (scaleMax || 1)).toFixed(1)}%`;
  const name = figure.name
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll(/`(.+?)`/g, '<code>$1</code>');
  const goal = goalOf(figure);
  const outcome = isMissed(figure) ? 'missed' : 'met';
  return [
    `<div class="figure ${outcome}" v-pre>${name}: <strong>${formatValue(figure.value, figure.unit)}</strong>`,
    goal === undefined ? '' : ` (goal ${formatGoal(figure)}, ${outcome})`,
    '<svg width="100%" height="18" aria-hidden="true">',
    '<rect class="track" y="3" width="100%" height="12" rx="2"/>',
    `<rect y="3" width="${percent(figure.value)}" height="12" rx="2"/>`,
    goal === undefined ? '' : `<line x1="${percent(goal)}" x2="${percent(goal)}" y2="18"/>`,
    '</svg></div>',
  ].join('');
}
