/** The form that plans and deploys a pasted Compose file, or edits a project. */

import { signal, useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { type ApiError, toApiError } from '../../api/api.ts';
import { isAdmin } from '../../api/identity.ts';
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

/** The form's values survive navigation until the project is deployed. They may contain passwords. */
const draft = signal(emptyProject);
const gatewayDraft = signal(unsetGatewayForm);
let unedited = emptyProject;

const isEdited = () =>
  gatewayDraft.value !== unsetGatewayForm ||
  JSON.stringify({ ...draft.value, pull: false }) !== JSON.stringify(unedited);

function set(change: Partial<ProjectForm>): void {
  draft.value = { ...draft.value, ...change };
}

/** A plan with the input from which it was made. */
interface Checked extends PlannedProject {
  readonly form: ProjectForm;
  readonly gateway: GatewayForm;
}

function resetDraft(values: Partial<ProjectForm> = {}): void {
  unedited = { ...emptyProject, ...values };
  draft.value = unedited;
  gatewayDraft.value = unsetGatewayForm;
}

/** Edits a project, or a new one if `name` is null. `pull` in the query selects newer images. */
export function ProjectEditor({ name }: { readonly name: string | null }) {
  const pull = query.value.has('pull');
  const isLoaded = useSignal(false);
  const error = useSignal<ApiError | null>(null);
  useEffect(() => {
    let isCurrent = true;
    const load = async (id: string) => {
      const values = await storedForm(id).catch((thrown: unknown) => {
        error.value = toApiError(thrown);
      });
      // Only a project whose files the cluster lacks gets an empty editor.
      if (!isCurrent || (!values && error.value?.code !== 'NOT_FOUND')) return;
      // Unsaved edits keep their revision, so the plan reports a deployment that they would revert.
      if (draft.value.stored?.name !== id || !isEdited()) resetDraft({ ...values, name: id });
      set({ pull });
      isLoaded.value = true;
    };
    [isLoaded.value, error.value] = [name === null, null];
    if (name !== null) void load(name);
    else if (draft.value.stored) resetDraft();
    return () => {
      isCurrent = false;
    };
  }, [name, pull, isLoaded, error]);
  return (
    <>
      <ErrorMessage error={error.value} />
      {isLoaded.value ? <DeployForm key={name} /> : !error.value && <Loading />}
    </>
  );
}

/** Deploys only the input whose plan is on the screen. After any change, the form plans again. */
function DeployForm() {
  const checked = useSignal<Checked | null>(null);
  const dropsLosses = useSignal(false);
  const form = draft.value;
  const gateway = gatewayDraft.value;
  const last = checked.value;
  const isCurrent = last?.form === form && last.gateway === gateway;
  const isDeployable = isCurrent && last.plan.verdict === 'deployable';
  const submit = async () => {
    if (!isDeployable) {
      dropsLosses.value = false;
      checked.value = { ...(await planProject(form, gateway)), form, gateway };
      return;
    }
    // After a failure, the form plans again.
    const { name } = await last.deploy().finally(() => (checked.value = null));
    navigate(`/projects/${name}`);
    resetDraft();
  };
  const cancel = () => {
    navigate(form.stored ? location.pathname : '/projects');
    if (form.stored) resetDraft();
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
      <div class="editor-columns">
        <div>
          {form.stored ? null : (
            <TextField
              label="Project name"
              name="name"
              value={bindField(draft, 'name')}
              hint="Lower-case letters, digits, “-” and “_”. The name of an existing project updates that project."
            />
          )}
          <CodeEditor
            label="Compose file"
            name={composePathOf(form)}
            value={bindField(draft, 'compose')}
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
            value={bindField(draft, 'variables')}
            required={false}
            rows={rowsFor(form.variables)}
            placeholder="NAME=value"
          />
          <StoredValues form={form} />
          <OtherFiles files={form.files} />
          {form.stored && (
            <Checkbox
              label="Pull newer images"
              isOn={form.pull}
              onChange={(pull) => set({ pull })}
            />
          )}
          <details class="more">
            <Summary>Sign-in and domains</Summary>
            <GatewayFields draft={gatewayDraft} isOptional />
            <small class="muted">
              A field that is not set takes its value from x-muster in the file, or else from the
              last deployment. By default, a service requires no sign-in.
            </small>
          </details>
          <AdvancedOptions form={form} />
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

const entry = (key: 'texts' | 'environment', name: string): FieldValue => ({
  get value() {
    return draft.value[key][name] ?? '';
  },
  set value(text) {
    set({ [key]: { ...draft.value[key], [name]: text } });
  },
});

/** The other files and the shell variables of the last deployment. */
function StoredValues({ form: { texts, environment, stored } }: { readonly form: ProjectForm }) {
  const withheld = Object.values(stored?.withheld ?? {}).flat();
  return (
    <>
      {Object.entries(texts).map(([name, text]) => {
        const field = { name, label: sanitise(name), value: entry('texts', name) };
        return /\.ya?ml$/.test(name) ? (
          <CodeEditor key={name} {...field} />
        ) : (
          <TextField key={name} class="source" required={false} rows={rowsFor(text)} {...field} />
        );
      })}
      {Object.keys(environment).map((name) => (
        <TextField
          key={name}
          label={`Shell variable ${sanitise(name)}`}
          required={false}
          value={entry('environment', name)}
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

function OtherFiles({ files }: { readonly files: readonly File[] }) {
  const problem = useSignal<ApiError | null>(null);
  const add = async (selected: readonly File[]) => {
    problem.value = null;
    for (const file of selected) {
      // These have fields, which would otherwise replace them unnoticed.
      if (file.name === composePathOf(draft.value)) set({ compose: await textOf(file) });
      else if (file.name === pastedFiles.variables) set({ variables: await textOf(file) });
      else if (Object.hasOwn(draft.value.texts, file.name))
        entry('texts', file.name).value = await textOf(file);
      else set({ files: [...draft.value.files.filter(({ name }) => name !== file.name), file] });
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

function AdvancedOptions({ form }: { readonly form: ProjectForm }) {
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
        value={bindField(draft, isAdmin() ? 'nodeDirectory' : 'directory')}
        required={false}
        hint={`The absolute path to which relative bind mounts, such as ./data, refer. ${isAdmin() ? 'Without it, those of a new project' : 'Unless the node shares it, they'} become empty volumes.`}
      />
      {advancedFields.map(([name, label, hint]) => (
        <TextField
          key={name}
          value={bindField(draft, name)}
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
