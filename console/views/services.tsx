import type { ServiceView } from '../../src/client/client.ts';
import { request } from '../api/api.ts';
import { useLive } from '../api/live.ts';
import { ListBar } from '../parts/list-bar.tsx';
import { Empty, Meanwhile } from '../parts/notice.tsx';
import { State } from '../parts/state.tsx';
import { type Column, Table } from '../parts/table.tsx';
import { shownRows, viewState } from '../parts/view-state.ts';
import { visible } from '../pure/format.ts';
import { Certificates } from './certificates.tsx';
import { SecretsAndVolumes } from './secrets.tsx';
import { DeployPanel } from './service-form.tsx';
import { ServicePanel } from './service-panel.tsx';

const columns: readonly Column<ServiceView>[] = [
  { key: 'name', title: 'Service', tip: 'Also its host name.', value: ({ name }) => name },
  {
    key: 'state',
    title: 'State',
    tip: 'Failing: it ends by itself, or does not get healthy; it is begun again and again.',
    value: ({ state }) => state,
    cell: ({ state }) => <State state={state} />,
  },
  {
    key: 'ready',
    title: 'Ready',
    tip: 'Replicas that can be used, of those that there should be.',
    isNumber: true,
    value: ({ ready }) => ready,
    cell: ({ ready, replicas }) => `${ready}/${replicas}`,
  },
  {
    key: 'url',
    title: 'Address',
    tip: 'Where it is opened.',
    value: ({ url }) => url,
    cell: ({ url }) =>
      url === null ? (
        '–'
      ) : (
        <a href={url} target="_blank" rel="noreferrer">
          {url.replace('https://', '')}
        </a>
      ),
  },
  {
    key: 'reason',
    title: 'Why',
    tip: 'What keeps it from running as it should.',
    value: ({ reason }) => reason,
    cell: ({ reason }) => visible(reason ?? ''),
  },
  {
    key: 'version',
    title: 'Version',
    tip: 'Grows with each change.',
    isNumber: true,
    isExtra: true,
    value: ({ version }) => version,
  },
  {
    key: 'owner',
    title: 'Owner',
    tip: 'Who deployed it first.',
    isExtra: true,
    value: ({ owner }) => owner,
  },
];

/** Where the form is: no service can have this name. */
const form = '_new';

/** Work that is kept running. */
export function Services({ name }: { readonly name: string | undefined }) {
  return (
    <>
      <main>
        <div class="title">
          <h1>Services</h1>
          <a class="button primary" href={`/services/${form}`}>
            Deploy a service
          </a>
        </div>
        <ServiceList name={name} />
        <SecretsAndVolumes />
        <Certificates />
      </main>
      {name === form ? <DeployPanel /> : null}
      {name === undefined || name === form ? null : <ServicePanel key={name} name={name} />}
    </>
  );
}

function ServiceList({ name }: { readonly name: string | undefined }) {
  const { data, error } = useLive('services', async (abort) => {
    return (await request('GET /services', {}, { signal: abort })).items;
  });
  const view = viewState('services', columns);
  if (data.value === null) return <Meanwhile error={error.value} />;
  if (data.value.length === 0) {
    return (
      <Empty title="No services yet">
        <p>
          A service is a program that is kept running, and can be opened by name.{' '}
          <a href={`/services/${form}`}>Deploy one here</a>
        </p>
      </Empty>
    );
  }
  const shown = shownRows(data.value, columns, view, { usualSort: 'name' });
  return (
    <>
      <ListBar name="services" example="state:failing name:web" {...{ columns, view, ...shown }} />
      {shown.rows.length === 0 ? (
        <Empty title="Nothing fits the filter" />
      ) : (
        <Table
          label="Services"
          rows={shown.rows}
          keyOf={(service) => service.name}
          hrefOf={(service) => `/services/${service.name}`}
          selected={name}
          {...{ columns, view }}
        />
      )}
    </>
  );
}
