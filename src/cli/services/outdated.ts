/** Handler for `muster services outdated`. */

import type { ImageUpdatesView } from '../../apps/services/image-updates/api.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import type { Cli } from '../cli.ts';
import { ago, viewOf } from '../render/column.ts';

interface Options {
  readonly cached?: boolean;
  readonly every?: string;
  readonly zone?: string;
}

const imageView = viewOf<ImageUpdatesView['images'][number]>('service', {
  service: {},
  project: {},
  image: { mayShrink: true },
  state: { tone: ({ state }) => (state === 'current' ? 'ok' : 'warning') },
  checked_at: { title: 'checked', as: ago },
  reason: { mayShrink: true },
  digest: [],
  latest_digest: [],
});

export async function showOutdated(
  cli: Cli,
  _arguments: readonly string[],
  { cached, every, zone }: Options,
): Promise<void> {
  if (every !== undefined) {
    await cli.request('POST /image-updates/schedule', {
      cron: every === 'off' ? null : every,
      zone: zone ?? Intl.DateTimeFormat().resolvedOptions().timeZone,
    });
  } else if (zone !== undefined)
    throw new MusterError('INVALID_ARGUMENT', '--zone requires --every');
  const { images, schedule } = await cli.request(
    cached || every === 'off' ? 'GET /image-updates' : 'POST /image-updates/check',
  );
  const outdated = images.filter(({ state }) => state === 'outdated');
  await cli.showList(
    imageView,
    cli.quiet ? outdated : images,
    'no service uses a tag in a registry',
  );
  if (cli.format !== 'table') return;
  if (outdated.length > 0) await cli.note('to update one: muster services update NAME --pull');
  if (schedule)
    await cli.note(
      printable(`next check: ${schedule.next_at} (${schedule.cron}, ${schedule.zone})`),
    );
}
