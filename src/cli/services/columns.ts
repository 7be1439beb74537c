/** The table columns for services. */

import type { ServiceView } from '../../apps/services/api.ts';
import type { ServiceState } from '../../apps/services/model/service.ts';
import { shellWords } from '../../lib/command-text.ts';
import type { Tone } from '../output.ts';
import { columnsOf, type Fields } from '../render/column.ts';

export const stateTones: Readonly<Record<ServiceState, Tone>> = {
  running: 'ok',
  degraded: 'warning',
  starting: 'plain',
  updating: 'plain',
  unreachable: 'danger',
  failing: 'danger',
  sleeping: 'off',
  stopped: 'off',
  completed: 'ok',
  failed: 'danger',
};

export const state: Fields<ServiceView>['state'] = { tone: (it) => stateTones[it.state] };

export const ready: Fields<ServiceView>['ready'] = {
  text: (it) => `${it.ready}/${it.replicas}`,
  align: 'right',
};

export const commandColumn = {
  value: ({ image, command: words }: Pick<ServiceView, 'image' | 'command'>) =>
    shellWords([...(image === null ? [] : [image]), ...words]),
  mayShrink: true,
};

export const serviceListView = {
  id: (it: ServiceView) => it.name,
  columns: columnsOf<ServiceView>({
    name: {},
    state,
    ready,
    url: {},
    reason: { mayShrink: true },
    command: commandColumn,
  }),
};
