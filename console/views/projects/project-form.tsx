/** The form that plans and deploys a pasted Compose file. */
import { signal, useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { closePanel } from '../../api/keyboard.ts';
import { navigate, query, setQuery } from '../../api/location.ts';
import {
  type PlannedProject,
  type ProjectForm,
  pastedFiles,
  planProject,
} from '../../api/projects.ts';
import { bindField, Checkbox, Field, FileLine, Form, TextField } from '../../components/form.tsx';
import { Panel } from '../../components/panel.tsx';
import { Summary } from '../../components/summary.tsx';
import { type GatewayForm, unsetGatewayForm } from '../../model/gateway-form.ts';
import { GatewayFields } from '../gateway-fields.tsx';
import { AllowUntrusted } from '../node-trust.tsx';
import { accessLabel, Plan, privilegedLabel } from './project-plan.tsx';

const emptyProject: ProjectForm = {
  name: '',
  compose: '',
  variables: '',
  files: [],
  directory: '',
  nodeDirectory: '',
  profiles: '',
  node: '',
  allowPrivileged: false,
  allowUntrusted: false,
  allowStorageChange: false,
  pull: false,
  forceRecreate: false,
  confirmedAccess: [],
};

/** The form's values survive navigation until the project is deployed. They may contain passwords. */
const draft = signal(emptyProject);
const gatewayDraft = signal(unsetGatewayForm);

function set(change: Partial<ProjectForm>): void {
  draft.value = { ...draft.value, ...change };
}

/** A plan with the input from which it was made. */
interface Checked extends PlannedProject {
  readonly form: ProjectForm;
  readonly gateway: GatewayForm;
}

/** Deploys only the input whose plan is on the screen. After any change, the form plans again. */
export function DeployProjectPanel() {
  const checked = useSignal<Checked | null>(null);
  useEffect(() => {
    const name = query.value.get('name');
    if (name === null) return;
    // The draft of another project must not replace this one.
    if (name !== draft.value.name) {
      draft.value = { ...emptyProject, name };
      gatewayDraft.value = unsetGatewayForm;
    }
    setQuery({ name: null });
  }, []);
  const [form, gateway, last] = [draft.value, gatewayDraft.value, checked.value];
  const isCurrent = last?.form === form && last.gateway === gateway;
  const isDeployable = isCurrent && last.plan.verdict === 'deployable';
  const outside = last?.plan.outside_access ?? [];
  const submit = async () => {
    if (!isDeployable) {
      checked.value = { ...(await planProject(form, gateway)), form, gateway };
      return;
    }
    const { name } = await last.deploy();
    draft.value = emptyProject;
    gatewayDraft.value = unsetGatewayForm;
    navigate(`/projects/${name}`);
  };
  return (
    <Panel title="Deploy Compose file">
      <Form
        action={isDeployable ? 'Deploy' : last === null ? 'Show plan' : 'Update plan'}
        cancel="Close"
        onCancel={closePanel}
        onSubmit={submit}
      >
        <TextField
          label="Project name"
          name="name"
          value={bindField(draft, 'name')}
          hint="Lower-case letters, digits, “-” and “_”. The name of an existing project updates that project."
        />
        <TextField
          label="Compose file"
          name={pastedFiles.compose}
          class="source"
          value={bindField(draft, 'compose')}
          rows={12}
          placeholder={'services:\n  web:\n    image: nginx:1\n    ports: ["8080:80"]'}
          hint="Muster does not keep this text, so keep your own copy. To build images or copy directories, use muster deploy -f."
        />
        <TextField
          label="Variables (.env)"
          name={pastedFiles.variables}
          class="source"
          value={bindField(draft, 'variables')}
          required={false}
          rows={3}
          placeholder="NAME=value"
        />
        <OtherFiles files={form.files} />
        <h3>Web services</h3>
        <GatewayFields draft={gatewayDraft} isOptional />
        <small class="muted">
          A field that is not set takes its value from x-muster in the file, or else from the last
          deployment. By default, a service requires no sign-in.
        </small>
        <AdvancedOptions form={form} />
        <Checkbox
          label={`${privilegedLabel} (admins)`}
          isOn={form.allowPrivileged}
          onChange={(allowPrivileged) => set({ allowPrivileged })}
        />
        {outside.length === 0 ? null : (
          <Checkbox
            label={accessLabel}
            isOn={outside.every((one) => form.confirmedAccess.includes(one))}
            onChange={(isOn) => set({ confirmedAccess: isOn ? outside : [] })}
          />
        )}
        {last === null ? null : <Plan plan={last.plan} isCurrent={isCurrent} />}
      </Form>
    </Panel>
  );
}

function OtherFiles({ files }: { readonly files: readonly File[] }) {
  const add = async (selected: readonly File[]) => {
    for (const file of selected) {
      // These two have text areas, which would otherwise replace them unnoticed.
      if (file.name === pastedFiles.compose) set({ compose: await file.text() });
      else if (file.name === pastedFiles.variables) set({ variables: await file.text() });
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
              void add([...(input.files ?? [])]);
              // Clear the input, which would otherwise show only the latest selection.
              input.value = '';
            }}
          />
        )}
      </Field>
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
  ['profiles', 'Profiles', 'The Compose profiles to enable.'],
  [
    'directory',
    'Project directory',
    'The absolute path on the node to which relative bind mounts refer. Unless the node shares it, they become empty volumes.',
  ],
  [
    'nodeDirectory',
    'Directory on the node (--node-directory)',
    'Mounts relative paths from this directory without a share. The node’s owner must confirm them.',
  ],
] as const;

function AdvancedOptions({ form }: { readonly form: ProjectForm }) {
  const { value: isOpen } = useSignal(
    form.allowUntrusted ||
      form.pull ||
      form.forceRecreate ||
      form.allowStorageChange ||
      advancedFields.some(([key]) => form[key] !== ''),
  );
  return (
    <details class="more" open={isOpen}>
      <Summary>Advanced options</Summary>
      {advancedFields.map(([name, label, hint]) => (
        <TextField
          key={name}
          value={bindField(draft, name)}
          required={false}
          {...{ name, label, hint }}
        />
      ))}
      <Checkbox label="Pull newer images" isOn={form.pull} onChange={(pull) => set({ pull })} />
      <Checkbox
        label="Re-create unchanged containers (--force-recreate)"
        isOn={form.forceRecreate}
        onChange={(forceRecreate) => set({ forceRecreate })}
      />
      <Checkbox
        label="Replace or remove mounts that hold data (--allow-storage-change)"
        isOn={form.allowStorageChange}
        onChange={(allowStorageChange) => set({ allowStorageChange })}
      />
      <AllowUntrusted
        isOn={form.allowUntrusted}
        onChange={(allowUntrusted) => set({ allowUntrusted })}
      />
    </details>
  );
}
