/** The Policies page: the applied policies, an editor that can test a policy, and node prices. */

import { useSignal } from '@preact/signals';
import type { NodeView, PolicyTestView, PolicyView } from '../../../src/client/client.ts';
import { request, toApiError, unwrapForm } from '../../api/api.ts';
import { useDraft } from '../../api/drafts.ts';
import { isAdmin } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { Confirm, DialogButton, RemoveButton } from '../../components/dialog.tsx';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { bindField, TextField } from '../../components/form.tsx';
import { OutdatedDraft } from '../../components/outdated-draft.tsx';
import { currentPage, Pages, pageSize } from '../../components/pages.tsx';
import { PlainTable } from '../../components/plain-table.tsx';
import {
  count,
  dateAndTime,
  escapeInvisible,
  ownerName,
  plural,
  sanitise,
} from '../../model/format.ts';

const example = `[[rule]]
name = "gpu-time-limit"
message = "Tasks that use a GPU need a time limit."
mode = "enforce"
admit = "task.gpus == 0 || task.timeout_ms > 0"
`;

export function Policies() {
  const page = currentPage();
  const { data, error, refresh } = useLive(`policies ${page}`, async (signal) => ({
    policies: await request('GET /policies', {}, { signal }),
    nodes: await request('GET /nodes', { page, page_size: pageSize }, { signal }),
  }));
  return (
    <main class="policies">
      <div class="title">
        <h1>Policies</h1>
        {isAdmin() && (
          <DialogButton label="New policy…" class="primary" onClosed={refresh}>
            {(onClose) => <Editor policy={null} onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      {data.value === null ? (
        <LoadingOrError error={error.value} />
      ) : (
        <>
          {data.value.policies.length === 0 ? (
            <Empty title="No policies">
              <p>A policy decides which work the cluster accepts and on which nodes it runs.</p>
            </Empty>
          ) : null}
          {data.value.policies.map((policy) => (
            <Policy key={policy.name} policy={policy} refresh={refresh} />
          ))}
          <Prices nodes={data.value.nodes.items} refresh={refresh} />
          <Pages total={data.value.nodes.total} />
        </>
      )}
    </main>
  );
}

function Policy({
  policy,
  refresh,
}: {
  readonly policy: PolicyView;
  readonly refresh: () => void;
}) {
  const { name, rules, notes, applied_by: appliedBy, applied_at: appliedAt } = policy;
  return (
    <section aria-label={`Policy ${name}`}>
      <div class="title second">
        <h2>{name}</h2>
        {isAdmin() && (
          <DialogButton label="Edit…" onClosed={refresh}>
            {(onClose) => <Editor policy={policy} onClose={onClose} />}
          </DialogButton>
        )}
        {isAdmin() && (
          <RemoveButton
            name={name}
            remove={() => request('DELETE /policies/:id', { id: name }).then(refresh)}
          >
            <p>Its rules no longer apply, and the tasks that it holds can start.</p>
          </RemoveButton>
        )}
      </div>
      <p class="muted">
        Applied by {ownerName(appliedBy)} on {dateAndTime(appliedAt)}.{' '}
        {notes.map(sanitise).join('. ')}
      </p>
      <PlainTable
        label={`Rules of ${name}`}
        rows={rules}
        keyOf={(rule) => rule.name}
        columns={[
          { title: 'Rule', cell: (rule) => rule.name },
          { title: 'Kind', cell: ({ kind }) => kind },
          { title: 'Mode', cell: ({ mode }) => mode },
          {
            title: 'Message',
            cell: ({ message }) => <span class="wraps">{escapeInvisible(message)}</span>,
          },
          {
            title: 'Expression',
            cell: ({ expression }) => <code class="wraps">{escapeInvisible(expression)}</code>,
          },
          {
            title: 'Warnings',
            cell: ({ warnings, last_warned_task_id: taskId }) =>
              taskId === null ? '–' : <a href={`/tasks/${taskId}`}>{count(warnings)}</a>,
          },
        ]}
      />
    </section>
  );
}

/** The dialog that tests and applies a policy. `policy` is null for a new one. */
function Editor({
  policy,
  onClose,
}: {
  readonly policy: PolicyView | null;
  readonly onClose: () => void;
}) {
  const saved = { name: policy?.name ?? '', source: policy?.source ?? example };
  const draft = useDraft(`policy ${saved.name}`, saved);
  const name = bindField(draft.values, 'name');
  const source = bindField(draft.values, 'source');
  const tested = useSignal<{ readonly source: string; readonly result: PolicyTestView } | null>(
    null,
  );
  const testing = useAction();
  const file = () => ({ name: name.value, source: source.value });
  const test = async () => {
    const { source: text } = file();
    tested.value = null;
    const input = name.value === '' ? { source: text } : file();
    tested.value = { source: text, result: await request('POST /policies/test', input) };
  };
  return (
    <Confirm
      title={policy === null ? 'New policy' : `Edit ${policy.name}`}
      action="Apply"
      onClose={onClose}
      onConfirm={() => request('POST /policies', file()).then(draft.discard, showAtSource)}
    >
      <OutdatedDraft draft={draft} noun="policy" />
      {policy === null ? (
        <TextField
          label="Name"
          name="name"
          value={name}
          hint="An existing policy with this name is replaced."
        />
      ) : null}
      <TextField
        label="Rules"
        name="source"
        value={source}
        rows={12}
        hint="TOML with [[rule]] tables, or a policy in Hypercore’s JSON format."
      />
      <p>
        <button type="button" disabled={testing.isBusy} onClick={() => void testing.run(test)}>
          Test on recent tasks
        </button>
      </p>
      <ErrorMessage error={testing.error} />
      {tested.value?.source === source.value ? <TestResult result={tested.value.result} /> : null}
    </Confirm>
  );
}

/** Turns a problem in the policy file into an error of its field, which disappears on the next edit. */
function showAtSource(thrown: unknown): never {
  const { reasonCode, details, suggestion } = toApiError(thrown);
  if (reasonCode !== 'invalid_policy') throw thrown;
  return unwrapForm<never>({ ok: false, field: 'source', problem: `${details}; ${suggestion}` });
}

/** Maximum number of affected tasks that the editor lists. */
const listedTasksMax = 20;

function TestResult({
  result: { tasks, tasks_tested: tested },
}: {
  readonly result: PolicyTestView;
}) {
  return (
    <div role="status">
      <p>
        The policy is valid. It would have affected {count(tasks.length)} of{' '}
        {plural(tested, 'recent task')}
        {tasks.length > listedTasksMax ? `. The newest ${listedTasksMax} are listed.` : '.'}
      </p>
      <ul class="plain">
        {tasks
          .slice(0, listedTasksMax)
          .map(({ task_id: id, name, effect, moved_to: to, reason }) => (
            <li key={id}>
              <b>{to === null ? effect : `${effect} to ${to}`}</b> {sanitise(name)}{' '}
              <span class="muted">{escapeInvisible(reason)}</span>
            </li>
          ))}
      </ul>
    </div>
  );
}

function Prices({
  nodes,
  refresh,
}: {
  readonly nodes: readonly NodeView[];
  readonly refresh: () => void;
}) {
  return (
    <>
      <div class="title second">
        <h2>Node prices</h2>
        <span class="muted">
          Policies can use <code>node.price</code> to prefer cheaper nodes.
        </span>
      </div>
      <PlainTable
        label="Node prices"
        rows={nodes}
        keyOf={({ id }) => id}
        columns={[
          { title: 'Node', cell: ({ name }) => sanitise(name) },
          { title: 'Price', cell: ({ price }) => price ?? '–' },
        ]}
        actions={(node) =>
          isAdmin() && (
            <DialogButton label="Set price…" onClosed={refresh}>
              {(onClose) => <PriceEditor node={node} onClose={onClose} />}
            </DialogButton>
          )
        }
      />
    </>
  );
}

function PriceEditor({ node, onClose }: { readonly node: NodeView; readonly onClose: () => void }) {
  const price = useSignal(String(node.price ?? ''));
  const save = () =>
    request('POST /nodes/:id/price', {
      id: node.name,
      ...(price.value !== '' && { price: Number(price.value) }),
    });
  return (
    <Confirm title={`Price of ${node.name}`} action="Save" onClose={onClose} onConfirm={save}>
      <TextField
        label="Price"
        name="price"
        value={price}
        required={false}
        numeric="decimal"
        hint="A number in any unit, such as 0.35. Rules read it as node.price. Leave it empty to remove the price."
      />
    </Confirm>
  );
}
