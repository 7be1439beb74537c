/** The Backups page. */

import { useSignal } from '@preact/signals';
import { needsAttention } from '../../src/core/high-availability/backups/model/status.ts';
import { request } from '../api/api.ts';
import { isAdmin } from '../api/identity.ts';
import { useEndpoint } from '../api/live.ts';
import { useAction } from '../api/use-action.ts';
import { CopyText } from '../components/copy.tsx';
import { ErrorMessage, LoadingOrError } from '../components/feedback.tsx';
import { PropertyList } from '../components/panel.tsx';
import { ago, sanitise, size } from '../model/format.ts';
import { Operations } from './volumes/operations.tsx';
import { ApplicationBackups } from './volumes/volume-backups.tsx';

export function Backups() {
  return (
    <main class="stacked">
      <div class="title">
        <h1>Backups</h1>
      </div>
      <ApplicationBackups />
      <Operations />
      <div class="title second">
        <h2>Cluster state</h2>
      </div>
      <ClusterBackups />
    </main>
  );
}

/** The state of the automatic backups, and the recovery key. */
function ClusterBackups() {
  const { data, error, refresh } = useEndpoint('GET /controller-backups');
  const key = useSignal<string | null>(null);
  const action = useAction();
  const backups = data.value;
  if (backups === null) return <LoadingOrError error={error.value} />;
  const { state, summary, newest, problem } = backups;
  const backUp = () => action.run(() => request('POST /controller-backups', {}).then(refresh));
  const showKey = () =>
    action.run(async () => {
      key.value = (await request('POST /recovery-key', {})).recovery_key;
    });
  return (
    <section aria-label="Cluster state">
      <p role="status" class={needsAttention(state) ? 'danger' : ''}>
        Status: {sanitise(summary)}
      </p>
      {newest === null ? null : (
        <PropertyList
          facts={[
            ['Location', sanitise(newest.location)],
            ['Created', ago(newest.created_at, Date.now())],
            ['Size', size(newest.size_bytes)],
            ['Omitted inputs', String(newest.omitted_files)],
            ['Last error', problem === null ? '–' : sanitise(problem)],
          ]}
        />
      )}
      <p class="muted">
        If the controller is lost, run <code>muster promote</code> on the worker that has the
        backup. It needs the recovery key, so keep that key outside the cluster. Volumes are not
        included.
      </p>
      {isAdmin() && (
        <div class="buttons">
          <button type="button" disabled={backups.is_running} onClick={() => void backUp()}>
            Back up now
          </button>
          <button type="button" onClick={() => void showKey()}>
            Show recovery key
          </button>
        </div>
      )}
      <ErrorMessage error={action.error} />
      {key.value === null ? null : <CopyText text={key.value} />}
    </section>
  );
}
