/** Plots one figure of a sweep against one parameter. Each point is a link to its run. */

import type { JSX } from 'preact';
import type { SweepTableView } from '../../../src/client/client.ts';
import { cellText } from '../../../src/core/tasks/sweeps/model/column-text.ts';
import { query, setQuery } from '../../api/location.ts';
import { SelectField } from '../../components/form.tsx';
import { sanitise } from '../../model/format.ts';
import { linearAxis, parameterAxis } from '../../model/scatter.ts';

export function SweepPlot({
  table: { columns, rows },
}: {
  readonly table: SweepTableView;
}): JSX.Element | null {
  const all = columns.map((column, at) => ({ ...column, at }));
  const parameters = all.filter(({ kind }) => kind === 'parameter');
  const figures = all.filter(({ kind }) => kind === 'figure');
  const x = parameters.find(({ name }) => name === query.value.get('x')) ?? parameters[0];
  const y = figures.find(({ name }) => name === query.value.get('y')) ?? figures[0];
  if (x === undefined || y === undefined) return null;
  const taskAt = columns.findIndex(({ name }) => name === 'task_id');
  const points = rows.flatMap((row) => {
    const value = row[x.at] ?? null;
    const figure = row[y.at];
    return value === null || typeof figure !== 'number' ? [] : { row, value, figure };
  });
  const choice = (
    label: string,
    key: 'x' | 'y',
    chosen: string,
    among: typeof all,
  ): JSX.Element => (
    <SelectField
      label={label}
      options={among.map(({ name }) => [name, sanitise(name)])}
      value={{
        get value() {
          return chosen;
        },
        set value(name: string) {
          setQuery({ [key]: name });
        },
      }}
    />
  );
  const xAxis = parameterAxis(points.map(({ value }) => value));
  const yAxis = linearAxis(points.length > 0 ? points.map(({ figure }) => figure) : [0]);
  return (
    <div class="sweep-plot">
      <div class="choices-row">
        {choice('Figure', 'y', y.name, figures)}
        {choice('Parameter', 'x', x.name, parameters)}
      </div>
      <div class="area" role="group" aria-label={sanitise(`${y.name} against ${x.name}`)}>
        {yAxis.ticks.map((tick) => (
          <div
            key={tick}
            class="y-tick"
            style={{ bottom: `${yAxis.placeOf(tick)}%` }}
            aria-hidden="true"
          >
            <span>{cellText(y, tick)}</span>
          </div>
        ))}
        {xAxis.ticks.map((tick) => (
          <span
            key={tick}
            class="x-tick"
            style={{ left: `${xAxis.placeOf(tick)}%`, maxWidth: `${100 / xAxis.ticks.length}%` }}
            aria-hidden="true"
          >
            {sanitise(String(tick))}
          </span>
        ))}
        {points.map(({ row, value, figure }) => {
          const facts = [...parameters, y].map((it) => `${it.name} ${cellText(it, row[it.at])}`);
          const title = sanitise(`${row[0]}: ${facts.join(', ')}`);
          // The points are not tab stops, because the table has the same links.
          return (
            <a
              key={row[0]}
              href={`/tasks/${row[taskAt]}`}
              style={{ left: `${xAxis.placeOf(value)}%`, bottom: `${yAxis.placeOf(figure)}%` }}
              title={title}
              aria-label={title}
              tabIndex={-1}
            />
          );
        })}
      </div>
    </div>
  );
}
