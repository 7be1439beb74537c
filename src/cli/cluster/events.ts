/** Handler for `muster events`. */

import type { EventView } from '../../cluster/events/api.ts';
import type { EventKind } from '../../cluster/events/model/event-log.ts';
import { notableEvents } from '../../cluster/events/model/notable-events.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import type { Paint, Tone } from '../output.ts';
import { columnsOf, localTime, type View } from '../render/column.ts';
import { renderJsonLine } from '../render/json.ts';

interface EventOptions {
  readonly follow?: boolean;
  readonly limit?: number;
  readonly kind?: EventKind;
}

const limitDefault = 50;

export async function showEvents(
  cli: Cli,
  _: readonly string[],
  options: EventOptions,
): Promise<void> {
  const { follow = false, limit = follow ? 10 : limitDefault, kind } = options;
  const client = await cli.client();
  const past = limit === 0 ? [] : await client.request('GET /events', { limit, kind });
  if (!follow) {
    // Only the table is filtered; machine-readable formats include every event.
    const shown = cli.format === 'table' ? notableEvents(past) : past;
    return cli.showList(eventListView, shown, 'no events since the controller started');
  }
  if (cli.format === 'csv' || cli.format === 'tsv') throw unsupportedFollowFormat(cli.format);
  const show = (event: EventView): Promise<void> =>
    cli.out.write(cli.format === 'json' ? renderJsonLine(event) : eventLine(event, cli.paint));
  for (const event of past) await show(event);
  const since = past.at(-1)?.id;
  const followed = client.followEvents({
    ...(kind === undefined ? {} : { kind }),
    ...(since === undefined ? {} : { since }),
    onDisconnect: () => void cli.note('connection lost; reconnecting …').catch(() => {}),
  });
  for await (const next of followed) {
    if (next.type === 'event') await show(next.event);
    else await cli.note('some events were missed');
  }
}

function unsupportedFollowFormat(format: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `--follow does not support the ${format} format`, {
    suggestion: 'use --format json, which prints one event per line',
  });
}

const tones: Readonly<Record<string, Tone>> = {
  'node.joined': 'ok',
  'node.online': 'ok',
  'node.suspect': 'warning',
  'node.offline': 'danger',
  'node.left': 'off',
  'node.removed': 'off',
  'task.failed': 'danger',
  'task.timeout': 'danger',
  'task.completed': 'ok',
  'alert.firing': 'danger',
  'alert.resolved': 'ok',
};

function toneOf({ type }: EventView): Tone {
  return tones[type] ?? 'plain';
}

function subjectOf({ task_id: id, task_name: name, node }: EventView): string {
  if (id === null) return node ?? '-';
  const task = name === null ? id : `${id} (${name})`;
  return node === null ? task : `${task} on ${node}`;
}

const eventListView: View<EventView> = {
  id: (event) => event.id,
  columns: columnsOf<EventView>({
    at: {},
    type: { tone: toneOf },
    node: [{ key: 'subject', value: subjectOf }],
    cause: { title: 'reason', mayShrink: true },
  }),
};

/** Formats one event as a line, for `--follow`. */
function eventLine(event: EventView, paint: Paint): string {
  const type = paint(toneOf(event), printable(event.type).padEnd('node.removed'.length));
  const reason = event.cause === null ? '' : `: ${printable(event.cause)}`;
  return `${localTime(event.at)}  ${type}  ${printable(subjectOf(event))}${reason}\n`;
}
