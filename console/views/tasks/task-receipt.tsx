/** The Receipt tab of the task panel. */

import { useSignal } from '@preact/signals';
import { Download } from 'lucide-preact';
import type { ComparisonView, ReceiptView } from '../../../src/client/client.ts';
import { request } from '../../api/api.ts';
import { useEndpoint } from '../../api/live.ts';
import { retryTask } from '../../api/tasks.ts';
import { useAction } from '../../api/use-action.ts';
import { ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { PropertyList } from '../../components/panel.tsx';
import { Verdict } from '../../components/state.tsx';
import { dateAndTime, sanitise } from '../../model/format.ts';
import { endStates } from '../../model/task-query.ts';

/** The signed provenance of a task's result. */
export function TaskReceipt({ taskId }: { readonly taskId: string }) {
  const { data, error } = useEndpoint('GET /tasks/:id/receipt', { id: taskId });
  const receipt = data.value;
  if (receipt === null) return <LoadingOrError error={error.value} />;
  const { task_id: originId, node, image, envelope, public_key_pem: keyPem } = receipt;
  const stdout = { path: 'standard output', sha256: receipt.stdout_sha256 };
  return (
    <section aria-label="Receipt">
      <p>
        <Verdict level="ok">Signed by {sanitise(node)}. The signature is valid.</Verdict>
      </p>
      <PropertyList
        facts={[
          ['Produced by', <a href={`/tasks/${originId}`}>task {originId}</a>],
          ['Ended', dateAndTime(receipt.ended_at)],
          ['Image', image === null ? 'none' : sanitise(image)],
        ]}
      />
      <Digests title="Inputs" files={receipt.inputs} />
      <Digests title="Outputs" files={[...receipt.outputs, stdout]} />
      <div class="buttons">
        <DownloadLink name="receipt.dsse.json" text={JSON.stringify(envelope)} label="Receipt" />
        <DownloadLink name="node.pub" text={keyPem} label="Public key" />
      </div>
      <Comparison taskId={taskId} />
    </section>
  );
}

function Digests({
  title,
  files,
}: {
  readonly title: string;
  readonly files: ReceiptView['inputs'];
}) {
  if (files.length === 0) return null;
  return (
    <>
      <h3>{title}</h3>
      <ul class="plain">
        {files.map(({ path, sha256 }) => (
          <li key={path}>
            {sanitise(path)}{' '}
            <code class="muted" title={`SHA-256 ${sha256}`}>
              {sha256.slice(0, 16)}
            </code>
          </li>
        ))}
      </ul>
    </>
  );
}

function DownloadLink({ name, text, label }: Readonly<Record<'name' | 'text' | 'label', string>>) {
  return (
    <a
      class="button"
      download={name}
      href={`data:application/octet-stream,${encodeURIComponent(text)}`}
    >
      <Download aria-label="Download" role="img" /> {label}
    </a>
  );
}

/** Runs the task again on another node, and lists the differences. */
function Comparison({ taskId }: { readonly taskId: string }) {
  const result = useSignal<ComparisonView | null>(null);
  const { error, isBusy, run } = useAction();
  const compare = async () => {
    result.value = null;
    let task = await retryTask(taskId, crypto.randomUUID(), { elsewhere: true });
    while (!endStates.includes(task.state))
      task = await request('GET /tasks/:id/wait', { id: task.id, timeout_ms: 5000 });
    result.value = await request('GET /tasks/:id/compare', { id: taskId, with: task.id });
  };
  const { other_task_id: otherId, differences = [] } = result.value ?? {};
  return (
    <>
      <h3>Check the result</h3>
      <button type="button" disabled={isBusy} onClick={() => void run(compare)}>
        {isBusy ? 'Waiting for the second run…' : 'Run on another node and compare'}
      </button>
      <ErrorMessage error={error} />
      {otherId === undefined ? null : (
        <p role="status" class={differences.length === 0 ? 'ok' : 'danger'}>
          The <a href={`/tasks/${otherId}`}>second run</a>{' '}
          {differences.length === 0
            ? 'had an identical result.'
            : `differs: ${differences.map(({ name, kind }) => `${sanitise(name)} (${kind})`).join(', ')}`}
        </p>
      )}
    </>
  );
}
