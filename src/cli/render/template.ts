/** Renders the subset of Docker's `--format` templates that selects fields, such as `{{.Name}}`. */
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';

/** Muster's paths for those of Docker. */
const dockerPaths = new Map([
  ['names', 'name'],
  ['hostname', 'name'],
  ['status', 'state'],
  ['state.status', 'state'],
  ['state.exitcode', 'exit_code'],
  ['state.startedat', 'started_at'],
  ['state.finishedat', 'ended_at'],
  ['image', 'spec.image'],
  ['config.image', 'spec.image'],
  ['config.env', 'spec.env'],
]);

const normalised = (key: string) => key.replaceAll('_', '').toLowerCase();
const entriesOf = (value: unknown): [string, unknown][] =>
  typeof value === 'object' ? Object.entries(value ?? {}) : [];

function valueAt(row: unknown, path: string): unknown {
  let value = row;
  for (const name of path.split('.').filter(Boolean))
    value = entriesOf(value).find(([key]) => normalised(key) === normalised(name))?.[1];
  return value;
}

/** Returns one line per row. Throws INVALID_ARGUMENT for other syntax, and for a field that no row has. */
export function renderTemplate(template: string, rows: readonly unknown[]): string {
  if (rows.length === 0) return '';
  const parts = template
    .replace(/^table /, '')
    .replaceAll('\\t', '\t')
    .replaceAll('\\n', '\n')
    .split(/\{\{(.*?)\}\}/);
  const columns = parts.map((part, at) =>
    at % 2 === 0 ? { title: part, cells: [] } : columnOf(part.trim(), rows),
  );
  const lines = rows.map((_, at) => columns.map(({ title, cells }) => cells[at] ?? title));
  if (template.startsWith('table ')) lines.unshift(columns.map(({ title }) => title));
  return lines.map((cells) => `${cells.join('')}\n`).join('');
}

function columnOf(action: string, rows: readonly unknown[]) {
  const [, json, path = ''] = /^(json +)?\.([\w.]*)$/.exec(action) ?? ['', '', action];
  const values = [path, dockerPaths.get(normalised(path)) ?? path]
    .map((one) => rows.map((row) => valueAt(row, one)))
    .find((found) => found.some((value) => value !== undefined));
  if (values === undefined) {
    throw new MusterError('INVALID_ARGUMENT', `--format: cannot evaluate {{${action}}}`, {
      details: `the fields are ${entriesOf(rows[0])
        .map(([key]) => `.${key}`)
        .join(' ')}`,
      suggestion: 'use one of them, or --format json with jq',
    });
  }
  const cells = values.map((value) =>
    printable(typeof value === 'string' && !json ? value : JSON.stringify(value ?? null)),
  );
  return { title: path.toUpperCase(), cells };
}
