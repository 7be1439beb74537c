/** The form that plans and deploys a pasted Compose file, or edits a project. */

import { useSignal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import { hiddenValue } from '../../../src/apps/compose/model/masked-env.ts';
import { type ApiError, toApiError } from '../../api/api.ts';
import { type Draft, draftOf, useDraft } from '../../api/drafts.ts';
import { isAdmin } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { navigate, query } from '../../api/location.ts';
import {
  composePathOf,
  type PlannedProject,
  type ProjectForm,
  pastedFiles,
  planProject,
  storedForm,
} from '../../api/projects.ts';
import { textOf } from '../../api/text-file.ts';
import { Approvals } from '../../components/approvals.tsx';
import { CodeEditor } from '../../components/code-editor.tsx';
import { ErrorMessage, Loading } from '../../components/feedback.tsx';
import {
  bindField,
  Checkbox,
  Field,
  type FieldValue,
  FileLine,
  Form,
  TextField,
} from '../../components/form.tsx';
import { OutdatedDraft } from '../../components/outdated-draft.tsx';
import { Summary } from '../../components/summary.tsx';
import { sanitise } from '../../model/format.ts';
import { type GatewayForm, unsetGatewayForm } from '../../model/gateway-form.ts';
import { AllowUntrusted } from '../nodes/node-trust.tsx';
import { ConfirmLosses } from '../services/changes.tsx';
import { GatewayFields } from '../services/gateway-fields.tsx';
import { Plan } from './project-plan.tsx';

const emptyProject: ProjectForm = {
  name: '',
  compose: '',
  variables: '',
  files: [],
  stored: null,
  texts: {},
  environment: {},
  services: '',
  directory: '',
  nodeDirectory: '',
  profiles: '',
  node: '',
  allowUntrusted: false,
  allowStorageChange: false,
  adopt: false,
  copy: false,
  pull: false,
  skipBackup: false,
  forceRecreate: false,
  allowed: [],
};

interface EditorProps {
  readonly draft: Draft<ProjectForm>;
}

/** A plan with the input from which it was made. */
interface Checked extends PlannedProject {
  readonly form: ProjectForm;
  readonly gateway: GatewayForm;
}

/** Edits a project, or a new one if `name` is null. `pull` in the query selects newer images. */
export function ProjectEditor({ name }: { readonly name: string | null }) {
  if (name === null) return <DeployForm draft={draftOf('project ', emptyProject)} id="" />;
  return <StoredProject key={name} name={name} />;
}

function StoredProject({ name }: { readonly name: string }) {
  const { data, error } = useLive(`project source ${name}`, () => storedForm(name));
  // Only a project whose files the cluster lacks gets an empty editor.
  const stored = error.value?.code === 'NOT_FOUND' ? {} : data.value;
  return (
    <>
      <ErrorMessage error={error.value} />
      {stored ? (
        <FollowingForm current={{ ...emptyProject, ...stored, name }} />
      ) : (
        !error.value && <Loading />
      )}
    </>
  );
}

function FollowingForm({ current }: { readonly current: ProjectForm }) {
  // Unsaved edits keep their revision, so the plan reports a deployment that they would revert.
  const draft = useDraft(`project ${current.name}`, current, (_base, edited) => edited);
  return <DeployForm draft={draft} id={current.name} />;
}

/** Deploys only the input whose plan is on the screen. After any change, the form plans again. */
function DeployForm({ draft, id }: EditorProps & { readonly id: string }) {
  const checked = useSignal<Checked | null>(null);
  const dropsLosses = useSignal(false);
  const gatewayDraft = draftOf(`project gateway ${id}`, unsetGatewayForm);
  const wantsPull = query.value.has('pull');
  const pull = useSignal(wantsPull);
  useEffect(() => void (pull.value = wantsPull), [wantsPull]);
  const { set, values } = draft;
  const form = useMemo(() => ({ ...values.value, pull: pull.value }), [values.value, pull.value]);
  const gateway = gatewayDraft.values.value;
  const last = checked.value;
  const isCurrent = last?.form === form && last.gateway === gateway;
  const isDeployable = isCurrent && last.plan.verdict === 'deployable';
  const discard = () => {
    draft.discard();
    gatewayDraft.discard();
  };
  const submit = async () => {
    if (!isDeployable) {
      dropsLosses.value = false;
      checked.value = { ...(await planProject(form, gateway)), form, gateway };
      return;
    }
    // After a failure, the form plans again.
    const { name } = await last.deploy().finally(() => (checked.value = null));
    navigate(`/projects/${name}`);
    discard();
  };
  const cancel = () => {
    navigate(form.stored ? location.pathname : '/projects');
    if (form.stored) discard();
  };
  const losses = isDeployable ? last.plan.losses : [];
  return (
    <Form
      action={isDeployable ? 'Deploy' : last === null ? 'Show plan' : 'Update plan'}
      cancel={form.stored ? 'Discard changes' : 'Close'}
      isLocked={losses.length > 0 && !dropsLosses.value}
      onCancel={cancel}
      onSubmit={submit}
    >
      <OutdatedDraft draft={draft} noun="project" />
      <div class="editor-columns">
        <div>
          {form.stored ? null : (
            <TextField
              label="Project name"
              name="name"
              value={bindField(values, 'name')}
              hint="Lower-case letters, digits, “-” and “_”. The name of an existing project updates that project."
            />
          )}
          <CodeEditor
            label="Compose file"
            name={composePathOf(form)}
            value={bindField(values, 'compose')}
            hint={
              form.stored?.directory === undefined
                ? 'The services need ready-made images, because the console uploads no build context.'
                : `This is the cluster’s copy. The files in ${sanitise(form.stored.directory)} do not change.`
            }
          />
        </div>
        <div>
          <TextField
            label="Variables (.env)"
            name={pastedFiles.variables}
            class="source"
            value={bindField(values, 'variables')}
            required={false}
            rows={rowsFor(form.variables)}
            placeholder="NAME=value"
            hint={hintFor(form, pastedFiles.variables)}
          />
          <StoredValues draft={draft} />
          <OtherFiles draft={draft} />
          {form.stored && (
            <Checkbox
              label="Pull newer images"
              isOn={form.pull}
              onChange={(isOn) => (pull.value = isOn)}
            />
          )}
          <details class="more">
            <Summary>Sign-in and domains</Summary>
            <GatewayFields draft={gatewayDraft.values} isOptional />
            <small class="muted">
              A field that is not set takes its value from x-muster in the file, or else from the
              last deployment. By default, a service requires no sign-in.
            </small>
          </details>
          <AdvancedOptions draft={draft} />
        </div>
      </div>
      <Approvals
        items={last?.plan.access ?? []}
        allowed={form.allowed}
        onChange={(allowed) => set({ allowed })}
      />
      {last === null ? null : <Plan plan={last.plan} isCurrent={isCurrent} />}
      <ConfirmLosses
        losses={losses}
        isOn={dropsLosses.value}
        onChange={(isOn) => (dropsLosses.value = isOn)}
      />
    </Form>
  );
}

const rowsFor = (text: string) => Math.min(12, Math.max(3, text.split('\n').length));

/** Explains an environment file that holds a secret. */
function hintFor({ stored }: ProjectForm, name: string): string | undefined {
  if (stored?.masked_files?.[name] !== undefined)
    return `A line with ${hiddenValue} keeps its value unless you replace it. That value is a secret, or contains one.`;
  return stored?.withheld?.files?.includes(name)
    ? 'The file holds a secret, so it cannot be shown. Text that you enter replaces the whole file.'
    : undefined;
}

const entry = (
  { values, set }: Draft<ProjectForm>,
  key: 'texts' | 'environment',
  name: string,
): FieldValue => ({
  get value() {
    return values.value[key][name] ?? '';
  },
  set value(text) {
    set({ [key]: { ...values.value[key], [name]: text } });
  },
});

/** The other files and the shell variables of the last deployment. */
function StoredValues({ draft }: EditorProps) {
  const form = draft.values.value;
  const { texts, environment, stored } = form;
  const withheld = Object.values(stored?.withheld ?? {})
    .flat()
    .filter((name) => stored?.masked_files?.[name] === undefined);
  return (
    <>
      {Object.entries(texts).map(([name, text]) => {
        const field = { name, label: sanitise(name), value: entry(draft, 'texts', name) };
        return /\.ya?ml$/.test(name) ? (
          <CodeEditor key={name} {...field} />
        ) : (
          <TextField
            key={name}
            class="source"
            required={false}
            rows={rowsFor(text)}
            hint={hintFor(form, name)}
            {...field}
          />
        );
      })}
      {Object.keys(environment).map((name) => (
        <TextField
          key={name}
          label={`Shell variable ${sanitise(name)}`}
          required={false}
          value={entry(draft, 'environment', name)}
        />
      ))}
      {withheld.length === 0 ? null : (
        <p class="muted">
          These hold secrets, and keep their values unless you replace them:{' '}
          {sanitise(withheld.join(', '))}
        </p>
      )}
    </>
  );
}

function OtherFiles({ draft }: EditorProps) {
  const { set, values } = draft;
  const { files } = values.value;
  const problem = useSignal<ApiError | null>(null);
  const add = async (selected: readonly File[]) => {
    problem.value = null;
    for (const file of selected) {
      // These have fields, which would otherwise replace them unnoticed.
      if (file.name === composePathOf(values.value)) set({ compose: await textOf(file) });
      else if (file.name === pastedFiles.variables) set({ variables: await textOf(file) });
      else if (Object.hasOwn(values.value.texts, file.name))
        entry(draft, 'texts', file.name).value = await textOf(file);
      else set({ files: [...values.value.files.filter(({ name }) => name !== file.name), file] });
    }
  };
  return (
    <>
      <Field
        label="Other files"
        hint="Files next to the Compose file that it refers to: env files, secrets and mounted configuration files."
      >
        {(control) => (
          <input
            {...control}
            type="file"
            multiple
            onChange={({ currentTarget: input }) => {
              add([...(input.files ?? [])]).catch((error: unknown) => {
                problem.value = toApiError(error);
              });
              // Clear the input, which would otherwise show only the latest selection.
              input.value = '';
            }}
          />
        )}
      </Field>
      <ErrorMessage error={problem.value} />
      <ul class="plain">
        {files.map((file) => (
          <FileLine
            key={file.name}
            name={file.name}
            bytes={file.size}
            onRemove={() => set({ files: files.filter((other) => other !== file) })}
          />
        ))}
      </ul>
    </>
  );
}

const advancedFields = [
  ['node', 'Node', 'A node name or selector. Leave empty for any node.'],
  ['services', 'Services', 'The services to deploy. Leave empty for all.'],
  ['profiles', 'Profiles', 'The Compose profiles to enable.'],
] as const;

const switches = [
  ['skipBackup', 'Take no snapshot before an image changes'],
  ['forceRecreate', 'Re-create unchanged containers'],
  ['allowStorageChange', 'Replace or remove mounts that hold data'],
  ['adopt', 'Take over existing services, volumes and secrets'],
  ['copy', 'Keep relative bind mounts in volumes'],
] as const;

function AdvancedOptions({ draft: { set, values } }: EditorProps) {
  const form = values.value;
  const { value: isOpen } = useSignal(
    form.allowUntrusted ||
      form.isolation === 'sandbox' ||
      switches.some(([key]) => form[key]) ||
      form.nodeDirectory !== '' ||
      (form.directory !== '' && !form.stored) ||
      advancedFields.some(([key]) => form[key] !== ''),
  );
  return (
    <details class="more" open={isOpen}>
      <Summary>Advanced options</Summary>
      <TextField
        label="Directory on the node"
        name={isAdmin() ? 'node_directory' : 'directory'}
        value={bindField(values, isAdmin() ? 'nodeDirectory' : 'directory')}
        required={false}
        hint={`The absolute path to which relative bind mounts, such as ./data, refer. ${isAdmin() ? 'Without it, those of a new project' : 'Unless the node shares it, they'} become empty volumes.`}
      />
      {advancedFields.map(([name, label, hint]) => (
        <TextField
          key={name}
          value={bindField(values, name)}
          required={false}
          name={name}
          label={label}
          hint={hint}
        />
      ))}
      {switches.map(([key, label]) => (
        <Checkbox
          key={key}
          label={label}
          name={key === 'skipBackup' ? 'skip_backup' : undefined}
          isOn={form[key]}
          onChange={(isOn) => set({ [key]: isOn })}
        />
      ))}
      <Checkbox
        label="Run in a sandbox, never in Docker or Podman"
        isOn={form.isolation === 'sandbox'}
        onChange={(isOn) => set({ isolation: isOn ? 'sandbox' : 'container' })}
      />
      <AllowUntrusted
        isOn={form.allowUntrusted}
        onChange={(allowUntrusted) => set({ allowUntrusted })}
      />
    </details>
  );
}
