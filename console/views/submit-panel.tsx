import { signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import type { TaskSpec, TaskView } from '../../src/client/client.ts';
import { call, checked, request } from '../api/api.ts';
import { type InputFile, upload } from '../api/files.ts';
import { closePanel } from '../api/keyboard.ts';
import { useFleet } from '../api/live-tables.ts';
import { navigate } from '../api/location.ts';
import { canTell, isTelling, switchNotices } from '../api/notices.ts';
import { Check, Choice, Field, Form, TextField, type Typed } from '../parts/form.tsx';
import { Panel } from '../parts/panel.tsx';
import { size, visible } from '../pure/format.ts';
import { emptyForm, formOf, specOf, type TaskForm, timesOf } from '../pure/task-form.ts';
import { groupHref } from './groups.tsx';

/** What is typed: as the API calls it, its label, an example. */
const fields = [
  ['name', 'name', 'Name', 'a label for people'],
  ['image', 'image', 'Container image', 'none'],
  ['cpus', 'cpus', 'CPUs', '1'],
  ['memory', 'memory_bytes', 'Memory', '2g'],
  ['gpus', 'gpus', 'GPUs', '0'],
  ['gpuMemory', 'gpu_memory_bytes', 'GPU memory', '8g'],
  ['node', 'node', 'Only on node', 'any'],
  ['times', 'array', 'How often', '1'],
] as const;
/** What few need. */
const rareFields = [
  ['timeout', 'timeout_ms', 'Timeout', '90s, 5m, 2h'],
  ['grace', 'grace_ms', 'Time to save its work', '10s'],
  ['retries', 'max_retries', 'Retries', '0'],
] as const;
const priorities = ['low', 'normal', 'high', 'urgent'].map((name) => [name, name] as const);
const placements = [
  ['', 'as usual'],
  ['pack', 'fill machines'],
  ['spread', 'spread out'],
] as const;

/** A form, with the key that makes one task of it however often it is sent. */
const draftOf = (form: TaskForm, files: readonly File[] = []) => ({
  form,
  /** Chosen here, and not sent yet. */
  files,
  idempotencyKey: crypto.randomUUID(),
});

/** Stays while somebody looks elsewhere, until it is submitted. */
const draft = signal(draftOf(emptyForm));

/** Opens the form with what a task was asked to do. */
export function changeAndRun(spec: NonNullable<TaskView['spec']>): void {
  // The same, but that it may be changed.
  draft.value = draftOf(formOf(structuredClone(spec) as TaskSpec));
  navigate('/tasks/new');
}

function set(change: Partial<TaskForm>): void {
  draft.value = draftOf({ ...draft.value.form, ...change }, draft.value.files);
}

/** One of its texts. */
const typed = (key: TextsOf<TaskForm>): Typed => ({
  get value() {
    return draft.value.form[key];
  },
  set value(text) {
    set({ [key]: text });
  },
});
type TextsOf<Form> = { [Key in keyof Form]: Form[Key] extends string ? Key : never }[keyof Form];

/** Sends it, and opens what came of it. */
async function submit(): Promise<void> {
  const { form, files, idempotencyKey } = draft.value;
  const { spec } = checked(specOf(form));
  const inputs: InputFile[] = [...(form.kept.inputs ?? [])];
  for (const file of files) inputs.push(await upload(file));
  const whole = { ...spec, ...(inputs.length > 0 && { inputs }) };
  const times = timesOf(form);
  let address: string;
  if (times === 1) {
    const task = await call<TaskView>('POST', '/tasks', { body: whole, idempotencyKey });
    address = `/tasks/${task.id}`;
  } else {
    const array = { first: 1, last: times };
    const group = { spec: whole, array, idempotency_key: idempotencyKey };
    address = groupHref((await request('POST /groups', group)).id);
  }
  draft.value = draftOf(emptyForm);
  navigate(address);
}

/** Submits a task and opens it. */
export function SubmitPanel() {
  const { form, files } = draft.value;
  const nodes = useFleet().fleet?.nodes ?? [];
  return (
    <Panel title="Submit a task">
      <Form action="Submit" cancel="Close" onCancel={closePanel} onSend={submit}>
        <TextField
          label="Command"
          name="command"
          value={typed('command')}
          required={false}
          rows={4}
          placeholder="uname -a"
        />
        <Check
          label="Through a shell: pipes, variables, &&"
          isOn={form.isShell}
          onChange={(isShell) => set({ isShell })}
        />
        <Check
          label="It may use the network"
          isOn={form.hasNetwork}
          onChange={(hasNetwork) => set({ hasNetwork })}
        />
        {canTell ? (
          <Check
            label="Tell me in this browser when it is done"
            isOn={form.isTold}
            onChange={(isTold) => {
              set({ isTold });
              if (isTold && !isTelling.value) void switchNotices();
            }}
          />
        ) : null}
        <Files form={form} files={files} />
        <TextField
          label="Results: files to keep"
          name="outputs"
          value={typed('results')}
          required={false}
          placeholder="result.csv out/*"
        />
        <TextField
          label="Variables"
          name="env"
          value={typed('variables')}
          required={false}
          rows={2}
          placeholder="NAME=value"
        />
        <datalist id="node-names">
          {nodes.map(({ id, name }) => (
            <option key={id}>{visible(name)}</option>
          ))}
        </datalist>
        <Fields fields={fields} />
        <details class="more" open={rareFields.some(([key]) => form[key] !== '')}>
          <summary>More: time, retries, priority</summary>
          <Fields fields={rareFields}>
            <Choice label="Priority" value={typed('priority')} options={priorities} />
            <Choice label="Placement" value={typed('placement')} options={placements} />
          </Fields>
        </details>
        <Kept form={form} />
      </Form>
    </Panel>
  );
}

/** What it needs and how it is treated; everything may stay empty. */
function Fields({
  fields: shown,
  children,
}: {
  readonly fields: typeof fields | typeof rareFields;
  readonly children?: ComponentChildren;
}) {
  return (
    <div class="grid">
      {shown.map(([key, name, label, placeholder]) => (
        <TextField
          key={key}
          value={typed(key)}
          required={false}
          list={key === 'node' ? 'node-names' : undefined}
          {...{ name, label, placeholder }}
        />
      ))}
      {children}
    </div>
  );
}

/** What it finds in its folder. */
function Files({ form, files }: { readonly form: TaskForm; readonly files: readonly File[] }) {
  const inputs = form.kept.inputs ?? [];
  const choose = (chosen: readonly File[]) => {
    const names = new Set(chosen.map(({ name }) => name));
    const others = inputs.filter(({ path }) => !names.has(path));
    const kept = { ...form.kept, inputs: others };
    draft.value = draftOf({ ...form, kept }, [
      ...files.filter(({ name }) => !names.has(name)),
      ...chosen,
    ]);
  };
  return (
    <>
      <Field label="Files that it needs" name="inputs">
        {(control) => (
          <input
            {...control}
            type="file"
            multiple
            onChange={(event) => {
              choose([...(event.currentTarget.files ?? [])]);
              // Otherwise it says how many were chosen last.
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
              set({ kept: { ...form.kept, inputs: inputs.filter((other) => other !== file) } })
            }
          />
        ))}
        {files.map((file) => (
          <FileLine
            key={file.name}
            name={file.name}
            bytes={file.size}
            onRemove={() => {
              draft.value = draftOf(
                form,
                files.filter((other) => other !== file),
              );
            }}
          />
        ))}
      </ul>
    </>
  );
}

function FileLine({
  name,
  bytes,
  onRemove,
}: {
  readonly name: string;
  readonly bytes: number;
  readonly onRemove: () => void;
}) {
  return (
    <li>
      {visible(name)} <span class="muted">{size(bytes)}</span>{' '}
      <button
        type="button"
        class="small"
        aria-label={`Without ${visible(name)}`}
        onClick={onRemove}
      >
        ✕
      </button>
    </li>
  );
}

/** Says what comes along from the task that is run again, although the form has no field for it. */
function Kept({ form: { kept } }: { readonly form: TaskForm }) {
  const { inputs = [], ...others } = kept;
  const names = Object.keys(others).map((name) => name.replaceAll('_', ' '));
  if (names.length === 0) return null;
  return (
    <p class="muted">
      As before, too: {names.join(', ')}.{' '}
      <button type="button" class="small" onClick={() => set({ kept: { inputs } })}>
        Without
      </button>
    </p>
  );
}
