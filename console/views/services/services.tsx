/** The Services page. */

import type { ServiceView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { maySubmit } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { Empty, LoadingOrError } from '../../components/feedback.tsx';
import { ListBar } from '../../components/list-bar.tsx';
import { State } from '../../components/state.tsx';
import { type Column, Table } from '../../components/table.tsx';
import { shownRows, viewState } from '../../components/view-state.ts';
import { ownerName, percent, sanitise, size } from '../../model/format.ts';
import { Certificates } from './certificates.tsx';
import { ImageUpdates } from './image-updates.tsx';
import { DeployPanel } from './service-form.tsx';
import { ServiceLink } from './service-links.tsx';
import { ServicePanel } from './service-panel.tsx';

const columns: readonly Column<ServiceView>[] = [
  {
    key: 'name',
    title: 'Service',
    tooltip: 'Service name, which is also its hostname.',
    value: ({ name }) => name,
  },
  {
    key: 'state',
    title: 'State',
    tooltip: 'Failing: replicas exit or fail their health check, and are being restarted.',
    value: ({ state }) => state,
    cell: ({ state }) => <State state={state} />,
  },
  {
    key: 'ready',
    title: 'Ready',
    tooltip: 'Ready replicas and desired replicas.',
    isNumber: true,
    value: ({ ready }) => ready,
    cell: ({ ready, replicas }) => `${ready}/${replicas}`,
  },
  {
    key: 'cpu',
    title: 'CPU',
    tooltip: 'Current CPU usage of all replicas. 100 % is one core.',
    isNumber: true,
    value: ({ usage }) => usage?.cpu_percent ?? null,
    cell: ({ usage }) => percent(usage?.cpu_percent),
  },
  {
    key: 'memory',
    title: 'RAM',
    tooltip: 'Current memory usage of all replicas.',
    isNumber: true,
    value: ({ usage }) => usage?.memory_bytes ?? null,
    cell: ({ usage }) => size(usage?.memory_bytes),
  },
  {
    key: 'url',
    title: 'URL',
    isLong: true,
    tooltip: 'The service’s URL at the gateway.',
    value: ({ url }) => url,
    cell: ({ url }) => <ServiceLink url={url} />,
  },
  {
    key: 'project',
    title: 'Project',
    tooltip: 'The Compose project that the service belongs to.',
    value: ({ project }) => project,
  },
  {
    key: 'reason',
    title: 'Reason',
    isLong: true,
    tooltip: 'Why the service is not running as expected.',
    value: ({ reason }) => reason,
    cell: ({ reason }) => sanitise(reason ?? ''),
  },
  {
    key: 'version',
    title: 'Version',
    tooltip: 'Incremented on every update.',
    isNumber: true,
    isHiddenByDefault: true,
    value: ({ version }) => version,
  },
  {
    key: 'owner',
    title: 'Owner',
    tooltip: 'The user who created the service.',
    isHiddenByDefault: true,
    value: ({ owner }) => ownerName(owner),
  },
];

/**
 * The path segment of the deploy form. It is not a valid service name, so it cannot collide with
 * one.
 */
const deploySegment = '_new';

/** Services, image updates and certificates. */
export function Services({ name }: { readonly name: string | undefined }) {
  return (
    <>
      <main class="stacked">
        <div class="title">
          <h1>Services</h1>
          {maySubmit() && (
            <a class="button primary" href={`/services/${deploySegment}`}>
              Deploy service
            </a>
          )}
        </div>
        <ServiceList name={name} />
        <ImageUpdates />
        <Certificates />
      </main>
      {name === deploySegment ? <DeployPanel /> : null}
      {name === undefined || name === deploySegment ? null : (
        <ServicePanel key={name} name={name} />
      )}
    </>
  );
}

function ServiceList({ name }: { readonly name: string | undefined }) {
  const { data, error } = useLive('services', async (abort) => {
    return (await request('GET /services', {}, { signal: abort })).items;
  });
  const view = viewState('services', columns);
  if (data.value === null) return <LoadingOrError error={error.value} />;
  if (data.value.length === 0) {
    return (
      <Empty title="No services yet">
        <p>
          A service is a long-running program that Muster keeps running and serves under its own
          hostname. <a href={`/services/${deploySegment}`}>Deploy your first service</a>
        </p>
      </Empty>
    );
  }
  const shown = shownRows(data.value, columns, view, { defaultSort: 'name' });
  return (
    <>
      <ListBar
        name="services"
        example="state:failing name:web"
        columns={columns}
        view={view}
        problem={shown.problem}
        allRows={async () => shown.rows}
      />
      {shown.rows.length === 0 ? (
        <Empty title="No services match the filter" />
      ) : (
        <Table
          label="Services"
          rows={shown.rows}
          keyOf={(service) => service.name}
          hrefOf={(service) => `/services/${service.name}`}
          selected={name}
          columns={columns}
          view={view}
        />
      )}
    </>
  );
}
