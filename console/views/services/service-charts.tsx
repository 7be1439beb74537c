/** The resource usage of a service, with one line per replica. */
import type { ServiceView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useLive } from '../../api/live.ts';
import { Chart } from '../../components/chart.tsx';
import { LoadingOrError } from '../../components/feedback.tsx';
import { alignSeries } from '../../model/align-series.ts';
import { sanitise } from '../../model/format.ts';
import { usageCharts } from '../tasks/task-timeline.tsx';

/** More lines would repeat colours. */
const replicasMax = 8;

export function ServiceCharts({ service }: { readonly service: ServiceView }) {
  const replicas = (service.tasks ?? []).slice(0, replicasMax);
  const { data, error } = useLive(replicas.map(({ id }) => id).join(' '), (signal) =>
    Promise.all(
      replicas.map(async ({ id, node }) => ({
        label: sanitise(`${id.slice(0, 8)} on ${node ?? 'no node'}`),
        samples: (await request('GET /tasks/:id/metrics', { id }, { signal })).toSorted(
          (a, b) => a.at_ms - b.at_ms,
        ),
      })),
    ),
  );
  const all = data.value;
  if (all === null) return <LoadingOrError error={error.value} />;
  if (all.every(({ samples }) => samples.length < 2))
    return <p class="muted">No samples yet. Nodes sample running replicas every few seconds.</p>;
  return (
    <div class="charts">
      {usageCharts.map(([title, field, unit]) => {
        const series = all
          .map(({ label, samples }) => ({
            label,
            atMs: samples.map((one) => one.at_ms),
            values: samples.map((one) => one[field]),
          }))
          .filter(({ values }) => values.some((value) => value !== null));
        // The controller thins out older samples, so a long interval is not an outage.
        return series.length === 0 ? null : (
          <Chart key={title} title={title} unit={unit} {...alignSeries(series, Infinity)} />
        );
      })}
    </div>
  );
}
