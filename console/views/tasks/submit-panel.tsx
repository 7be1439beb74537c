/** The form that submits a task or a job array. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { isArrayId } from '../../../src/lib/ids.ts';
import { type Draft, draftOf } from '../../api/drafts.ts';
import { identity, maySubmit } from '../../api/identity.ts';
import { closePanel } from '../../api/keyboard.ts';
import { useEndpoint } from '../../api/live.ts';
import { listSearch, navigate, query } from '../../api/location.ts';
import { areNotificationsOn, canNotify, toggleNotifications } from '../../api/notifications.ts';
import {
  emptyDraft,
  loadOriginal,
  type Original,
  submitDraft,
  type TaskDraft,
} from '../../api/task-draft.ts';
import {
  bindField,
  Checkbox,
  Field,
  type FieldValue,
  FileLine,
  Form,
  SelectField,
  TextField,
} from '../../components/form.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Panel } from '../../components/panel.tsx';
import { Summary } from '../../components/summary.tsx';
import { sanitise } from '../../model/format.ts';
import { useNodesNamed } from '../nodes/node-list.ts';
import { AllowUntrusted } from '../nodes/node-trust.tsx';
import { arrayHref } from './task-columns.tsx';

/**
 * The main text fields: form key, API field name, label and placeholder. A placeholder is the default, unless
 * it starts with "e.g.".
 */
const fields = [
  ['name', 'name', 'Name', 'optional'],
  ['image', 'image', 'Container image', 'none'],
  ['packages', 'packages', 'Packages', 'e.g. jq, pip:tqdm'],
  ['node', 'node', 'Node', 'any'],
  ['times', 'array', 'Number of tasks', '1'],
  ['cpus', 'cpus', 'CPUs', '1'],
  ['memory', 'memory_bytes', 'Memory', 'e.g. 2g'],
  ['gpus', 'gpus', 'GPUs', '0'],
  ['gpuMemory', 'gpu_memory_bytes', 'GPU memory', 'e.g. 8g, or auto'],
] as const;
/** The fields under "Advanced options". */
const advancedFields = [
  ['timeout', 'timeout_ms', 'Timeout', 'e.g. 2h'],
  ['grace', 'grace_ms', 'Grace period', '10s'],
  ['retries', 'max_retries', 'Retries', '0'],
  ['checkpoint', 'checkpoint', 'Checkpoint directory', 'none'],
  ['checkpointInterval', 'interval_ms', 'Checkpoint interval', '5m'],
  ['verify', 'verify', 'Nodes that must agree', 'no verification'],
] as const;
/** The fields under "Multi-node job". */
const multiNodeFields = [
  ['nodes', 'nodes', 'Number of nodes', 'e.g. 2'],
  ['processesPerNode', 'processes_per_node', 'Processes per node', 'one per GPU'],
] as const;
/** The fields under "Container settings". */
const containerFields = [
  ['user', 'user', 'User', 'e.g. 1000:1000'],
  ['hostname', 'hostname', 'Host name', 'optional'],
  ['capAdd', 'cap_add', 'Add capabilities', 'e.g. NET_ADMIN'],
  ['capDrop', 'cap_drop', 'Drop capabilities', 'e.g. ALL'],
] as const;
const choicesPollMs = 30_000;
const priorities = ['low', 'normal', 'high', 'urgent'].map((name) => [name, name] as const);
const placements = [
  ['', 'default'],
  ['pack', 'pack'],
  ['spread', 'spread'],
] as const;

type StringKeys<Form> = { [Key in keyof Form]: Form[Key] extends string ? Key : never }[keyof Form];

interface DraftProps {
  readonly draft: Draft<TaskDraft>;
}

/** The URL of the form, filled in from a task or a job array. */
export const editHref = (id: string): string => `/tasks/new${listSearch({ edit: id })}`;

/** The panel with the submission form. `edit` in the query names the job that fills it in. */
export function SubmitPanel() {
  const id = query.value.get('edit');
  if (identity.value !== null && !maySubmit()) {
    return (
      <Panel title="Submit task">
        <p>A viewer cannot submit tasks. An admin can give you the role “submitter”.</p>
      </Panel>
    );
  }
  return (
    <Panel title="Submit task">
      {id === null ? (
        <SubmitForm draft={draftOf('task', emptyDraft)} original={null} />
      ) : (
        <Loaded key={id} load={(signal) => loadOriginal(id, signal)} onCancel={closePanel}>
          {(original) => (
            <SubmitForm draft={draftOf(`task ${id}`, original.values)} original={original} />
          )}
        </Loaded>
      )}
    </Panel>
  );
}

function SubmitForm({ draft, original }: DraftProps & { readonly original: Original | null }) {
  const { set } = draft;
  const form = draft.values.value;
  const field = (key: StringKeys<TaskDraft>) => bindField(draft.values, key);
  const nodes = useNodesNamed(form.node)?.nodes ?? [];
  const submit = async () => {
    const id = await submitDraft(form, original);
    // The next submission of these values is a new task, and so needs another idempotency key.
    draft.discard();
    set({});
    navigate(isArrayId(id) ? arrayHref(id) : `/tasks/${id}${listSearch()}`);
  };
  return (
    <Form action="Submit" cancel="Close" onCancel={closePanel} onSubmit={submit}>
      {original?.item !== undefined && (
        <p class="notice">
          This submits separate work. Item #{original.item} of {original.id} keeps its state.
        </p>
      )}
      {original?.isWaiting && (
        <div class="notice">
          <Checkbox
            label="Replace the original, which is still waiting. Unless it has started by then, it is cancelled, with the tasks that need it."
            isOn={form.cancelsOriginal}
            onChange={(cancelsOriginal) => set({ cancelsOriginal })}
          />
        </div>
      )}
      <TextField
        label="Command"
        name="command"
        value={field('command')}
        required={false}
        rows={3}
        placeholder="e.g. python3 train.py --rate {}"
      />
      <Checkbox
        label="Run in a shell (pipes, variables, &&)"
        isOn={form.isShell}
        onChange={(isShell) => set({ isShell })}
      />
      <Checkbox
        label="Allow network access"
        isOn={form.hasNetwork}
        onChange={(hasNetwork) => set({ hasNetwork })}
      />
      <div class="grid pairs">
        <TextField
          label="Values for {}"
          name="items"
          value={field('values')}
          required={false}
          rows={2}
          hint="One per line. Each gets its own task."
        />
        <Mounts value={field('mounts')} />
        <Files draft={draft} />
        <TextField
          label="Output files"
          name="outputs"
          value={field('results')}
          required={false}
          placeholder="All changed files, or e.g. result.csv out/*"
        />
        <TextField
          label="Environment variables"
          name="env"
          value={field('variables')}
          required={false}
          rows={1}
          placeholder="e.g. EPOCHS=10"
        />
        <Secrets value={field('secrets')} />
      </div>
      <ShareDirectory draft={draft} />
      <datalist id="node-names">
        {nodes.map(({ id, name }) => (
          <option key={id}>{sanitise(name)}</option>
        ))}
      </datalist>
      <Fields draft={draft} fields={fields} />
      {form.times.trim() !== '' && (
        <small class="muted">
          Each task finds its number, from 1, in the variable MUSTER_INDEX.
        </small>
      )}
      <details
        class="more"
        open={
          form.volumes !== '' ||
          form.hasHostNetwork ||
          form.allowUntrusted ||
          form.waitsForNode ||
          form.isPreemptible ||
          form.isPrivate ||
          form.shouldReuse ||
          form.wantsReceipt ||
          advancedFields.some(([key]) => form[key] !== '')
        }
      >
        <Summary>Advanced options</Summary>
        <TextField
          label="Volumes"
          name="volumes"
          value={field('volumes')}
          required={false}
          rows={1}
          hint="One VOLUME:/path per line. A volume keeps its data between runs."
        />
        <Fields draft={draft} fields={advancedFields}>
          <SelectField label="Priority" value={field('priority')} options={priorities} />
          <SelectField label="Placement" value={field('placement')} options={placements} />
        </Fields>
        <Checkbox
          label="Use the host network (needs permission)"
          isOn={form.hasHostNetwork}
          onChange={(hasHostNetwork) => set({ hasHostNetwork })}
        />
        <AllowUntrusted
          isOn={form.allowUntrusted}
          onChange={(allowUntrusted) => set({ allowUntrusted })}
        />
        <Checkbox
          label="Wait until a suitable node joins"
          name="queue_if_unsatisfiable"
          isOn={form.waitsForNode}
          onChange={(waitsForNode) => set({ waitsForNode })}
        />
        {canNotify ? (
          <Checkbox
            label="Notify me in this browser when it finishes"
            isOn={form.shouldNotify}
            onChange={(shouldNotify) => {
              set({ shouldNotify });
              if (shouldNotify && !areNotificationsOn.value) void toggleNotifications();
            }}
          />
        ) : null}
        <Checkbox
          label="Preemptible: services and urgent tasks may stop and requeue it"
          isOn={form.isPreemptible}
          onChange={(isPreemptible) => set({ isPreemptible })}
        />
        <Checkbox
          label="Private: hide it from other submitters"
          isOn={form.isPrivate}
          onChange={(isPrivate) => set({ isPrivate })}
        />
        <Checkbox
          label="Reuse the result of an identical task"
          isOn={form.shouldReuse}
          onChange={(shouldReuse) => set({ shouldReuse })}
        />
        <Checkbox
          label="Sign a receipt, even without outputs"
          isOn={form.wantsReceipt}
          onChange={(wantsReceipt) => set({ wantsReceipt })}
        />
      </details>
      <details
        class="more"
        open={form.usesMpi || multiNodeFields.some(([key]) => form[key] !== '')}
      >
        <Summary>Multi-node job</Summary>
        <Fields draft={draft} fields={multiNodeFields} />
        <Checkbox
          label="Launch with MPI"
          isOn={form.usesMpi}
          onChange={(usesMpi) => set({ usesMpi })}
        />
      </details>
      <ContainerSettings draft={draft} />
      <CopiedSettings draft={draft} />
    </Form>
  );
}

/** The source of a sweep over the files in a share, whose results are saved there. */
function ShareDirectory({ draft: { set, values } }: DraftProps) {
  const shares = useEndpoint('GET /shares', {}, choicesPollMs).data.value ?? [];
  const form = values.value;
  const [hadDirectory] = useState(form.directory !== '');
  const options = (isWritable: boolean) =>
    [
      ...new Set(
        shares.flatMap((it) => (isWritable && !it.is_writable ? [] : (it.name ?? it.path))),
      ),
    ].map((share) => <option key={share} value={share} />);
  return (
    <details class="more" open={hadDirectory}>
      <Summary>One task for each file in a share</Summary>
      <datalist id="share-names">{options(false)}</datalist>
      <datalist id="writable-share-names">{options(true)}</datalist>
      <div class="grid">
        <TextField
          label="Directory"
          name="directory"
          value={bindField(values, 'directory')}
          required={false}
          list="share-names"
          placeholder="e.g. photos/2026"
        />
        <TextField
          label="Pattern"
          name="words"
          value={bindField(values, 'pattern')}
          required={false}
          placeholder="e.g. **/*.jpg"
        />
        <TextField
          label="Directory for the results"
          name="destination"
          value={bindField(values, 'resultDirectory')}
          required={false}
          list="writable-share-names"
          placeholder="the same"
        />
      </div>
      <Checkbox
        label="Skip the files whose results are up to date"
        isOn={form.shouldReuse}
        onChange={(shouldReuse) => set({ shouldReuse })}
      />
    </details>
  );
}

/** The mounts, with a list that adds one of the cluster's shares. */
function Mounts({ value }: { readonly value: FieldValue }) {
  const shares = useEndpoint('GET /shares', {}, choicesPollMs).data.value ?? [];
  const lines = shares.map(({ name, path }) => (name === null ? path : `${name}:/${name}`));
  return (
    <div>
      <TextField
        label="Mounts"
        name="mounts"
        value={value}
        required={false}
        rows={2}
        hint="One SHARE:/path per line. Append :rw to write."
      />
      <Choices label="Add a share" choices={lines} value={value} separator={'\n'} />
    </div>
  );
}

function Secrets({ value }: { readonly value: FieldValue }) {
  const secrets = useEndpoint('GET /secrets', { usable: true }, choicesPollMs).data.value ?? [];
  const names = secrets.map(({ name }) => name);
  return (
    <div>
      <TextField
        label="Secrets"
        name="secrets"
        value={value}
        required={false}
        placeholder="e.g. HF_TOKEN"
      />
      <Choices label="Add a secret" choices={names} value={value} separator=" " />
    </div>
  );
}

/** A drop-down list that appends the selected text to a field. */
function Choices({
  label,
  choices,
  value,
  separator,
}: {
  readonly label: string;
  readonly choices: readonly string[];
  readonly value: FieldValue;
  readonly separator: string;
}) {
  if (choices.length === 0) return null;
  return (
    <select
      class="choices"
      aria-label={label}
      value=""
      onChange={({ currentTarget }) => {
        value.value = [value.value.trim(), currentTarget.value].filter(Boolean).join(separator);
      }}
    >
      <option value="">{label}…</option>
      {[...new Set(choices)].map((choice) => (
        <option key={choice} value={choice}>
          {sanitise(choice)}
        </option>
      ))}
    </select>
  );
}

/** The most common container settings. They are shown if the form has an image, or one of them is set. */
function ContainerSettings({ draft }: DraftProps) {
  const { set } = draft;
  const form = draft.values.value;
  const { isReadOnly, hasInit } = form;
  const isSet = isReadOnly || hasInit || containerFields.some(([key]) => form[key] !== '');
  if (form.image.trim() === '' && !isSet) return null;
  return (
    <details class="more" open={isSet}>
      <Summary>Container settings</Summary>
      <Fields draft={draft} fields={containerFields} />
      <Checkbox
        label="Read-only root file system"
        isOn={isReadOnly}
        onChange={(isOn) => set({ isReadOnly: isOn })}
      />
      <Checkbox
        label="Run an init process"
        isOn={hasInit}
        onChange={(isOn) => set({ hasInit: isOn })}
      />
    </details>
  );
}

/** A grid of optional text fields. */
function Fields({
  draft,
  fields: shown,
  children,
}: DraftProps & {
  readonly fields:
    | typeof fields
    | typeof advancedFields
    | typeof multiNodeFields
    | typeof containerFields;
  readonly children?: ComponentChildren;
}) {
  return (
    <div class="grid">
      {shown.map(([key, name, label, placeholder]) => (
        <TextField
          key={key}
          value={bindField(draft.values, key)}
          required={false}
          list={key === 'node' ? 'node-names' : undefined}
          name={name}
          label={label}
          placeholder={placeholder}
        />
      ))}
      {children}
    </div>
  );
}

/** The input files, which are copied to the task's working directory. */
function Files({ draft: { set, values } }: DraftProps) {
  const form = values.value;
  const { files } = form;
  const inputs = form.extraSpec.inputs ?? [];
  const choose = (selected: readonly File[]) => {
    const names = new Set(selected.map(({ name }) => name));
    const others = inputs.filter(({ path }) => !names.has(path));
    const extraSpec = { ...form.extraSpec, inputs: others };
    set({ extraSpec, files: [...files.filter(({ name }) => !names.has(name)), ...selected] });
  };
  return (
    <div>
      <Field label="Input files" name="inputs">
        {(control) => (
          <input
            {...control}
            type="file"
            multiple
            onChange={(event) => {
              choose([...(event.currentTarget.files ?? [])]);
              // Clear the input, which would otherwise show only the latest selection.
              event.currentTarget.value = '';
            }}
          />
        )}
      </Field>
      <ul class="plain">
        {inputs.map((file) => (
          <FileLine
            key={file.path}
            name={file.path}
            bytes={file.size_bytes}
            onRemove={() =>
              set({
                extraSpec: { ...form.extraSpec, inputs: inputs.filter((other) => other !== file) },
              })
            }
          />
        ))}
        {files.map((file) => (
          <FileLine
            key={file.name}
            name={file.name}
            bytes={file.size}
            onRemove={() => set({ files: files.filter((other) => other !== file) })}
          />
        ))}
      </ul>
    </div>
  );
}

/** Lists the settings that are copied from the original task but have no field in the form. */
function CopiedSettings({ draft: { set, values } }: DraftProps) {
  const { inputs = [], ...others } = values.value.extraSpec;
  const names = Object.keys(others).map((name) => name.replaceAll('_', ' '));
  if (names.length === 0) return null;
  return (
    <p class="muted">
      Also copied from the original task: {names.join(', ')}.{' '}
      <button type="button" class="small" onClick={() => set({ extraSpec: { inputs } })}>
        Clear
      </button>
    </p>
  );
}
