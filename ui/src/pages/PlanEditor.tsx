// Edits a plan in its graph and in its YAML. The YAML is the only state: the back end reads it, and makes the graph's edits in it.

import { Alert, AlertActionLink, Button, Spinner, TextArea } from "@patternfly/react-core";
import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { useEffect, useId, useMemo, useState } from "react";
import { useLocation, useNavigate, useParams, useSearchParams } from "react-router";
import { answer, api, Problem, type Schema } from "../api/client";
import { type PlanDraft, planDrafts, setPlanDraft } from "../api/planDrafts";
import { useMissingPermission, useSession } from "../api/session";
import { useSettled } from "../api/settled";
import { useSubmit } from "../dialogs/Dialog";
import { diff } from "../diff";
import { Failure, Sentences } from "../parts/Message";
import { Screen, Section } from "../parts/Screen";
import { StepEditor } from "../parts/StepEditor";

type Path = { namespace: string; name: string };

/** With `isNew`, the query has the sites. */
export function PlanEditor({ isNew }: { isNew?: boolean }) {
  const { namespace = "", name = "" } = useParams();
  const { pathname, search } = useLocation();
  const [user, address] = [useSession().data?.user ?? "", pathname + search];
  const [discarded, setDiscarded] = useState(0);
  const discard = () => {
    setPlanDraft(user, address);
    setDiscarded(discarded + 1);
  };
  return (
    <Screen title={`${isNew ? "Create" : "Edit"} plan ${name}`} about={`Recovery plan in ${namespace}`}>
      <Opening
        key={`${address} ${discarded}`}
        isNew={isNew}
        of={{ path: { namespace, name }, user, address, discard }}
      />
    </Screen>
  );
}

/** A plan that a user edits at an address. */
interface Editing {
  path: Path;
  user: string;
  address: string;
  /** Begins again with the hub's version. */
  discard: () => void;
}

/** Begins with the user's draft, or else with the hub's manifest. */
function Opening({ of, isNew }: { of: Editing; isNew?: boolean }) {
  const [query] = useSearchParams();
  const [draft] = useState(() => planDrafts(of.user)[of.address]);
  const params = { path: of.path };
  const body = { from: query.get("from") ?? "", to: query.get("to") ?? "", copied: query.get("copied") !== "false" };
  const { data, error } = useQuery({
    // Each opening reads the hub, and only once: a new version would replace what the user has typed.
    queryKey: ["plan-manifest", useId()],
    queryFn: () =>
      answer(
        isNew
          ? api.POST("/plans/{namespace}/{name}/draft", { params, body })
          : api.GET("/plans/{namespace}/{name}/manifest", { params }),
      ),
    enabled: !draft,
    gcTime: 0,
    refetchOnReconnect: false,
  });
  const first = draft?.first ?? data;
  if (first) return <Editor of={of} first={first} draft={draft} />;
  return error ? <Failure error={error} /> : <Spinner aria-label="Loading" />;
}

const judge = (path: Path, body: Schema["PlanText"]) =>
  answer(api.POST("/plans/{namespace}/{name}/preview", { params: { path }, body }));

/** The text, and the graph's edits. They are made one after the other, each in the newest text. */
function useText({ namespace, name }: Path, start: Pick<PlanDraft, "yaml" | "pending">) {
  const [{ yaml, pending }, setText] = useState(start);
  const [edited, setEdited] = useState<Schema["PlanPreview"]>();
  const [error, setError] = useState<Error | null>(null);
  const [next] = pending;
  useEffect(() => {
    if (!next) return;
    let isOutdated = false;
    const finish = (text: string) =>
      setText((now) => (now.yaml === yaml ? { yaml: text, pending: now.pending.slice(1) } : now));
    judge({ namespace, name }, { yaml, edit: next }).then(
      (preview) => {
        // While the text cannot be read, the edit waits.
        if (isOutdated || preview.yaml === null) return;
        setEdited(preview);
        finish(preview.yaml);
      },
      (error: Error) => {
        // After an expired login, the draft has the edit.
        if (isOutdated || (error instanceof Problem && error.code === 401)) return;
        setError(new Error(`A change in the graph was not made. ${error.message}`));
        finish(yaml);
      },
    );
    return () => {
      isOutdated = true;
    };
  }, [namespace, name, yaml, next]);
  const change = (update: (now: typeof start) => typeof start) => {
    setError(null);
    setText(update);
  };
  return {
    yaml,
    pending,
    error,
    /** The response to an edit is the preview of the new text. */
    edited: edited?.yaml === yaml ? edited : undefined,
    setYaml: (text: string) => change((now) => ({ ...now, yaml: text })),
    edit: (edit: Schema["PlanEdit"]) => change((now) => ({ ...now, pending: [...now.pending, edit] })),
  };
}

function Editor({ of, first, draft }: { of: Editing; first: Schema["PlanManifest"]; draft?: PlanDraft }) {
  const { path, user, address, discard } = of;
  const [params, navigate, { version, managedBy }] = [{ path }, useNavigate(), first];
  const { yaml, pending, edited, error, setYaml, edit } = useText(path, draft ?? { yaml: first.yaml, pending: [] });
  const isChanged = yaml !== first.yaml || pending.length > 0;
  useEffect(
    () => setPlanDraft(user, address, isChanged ? { name: path.name, first, yaml, pending } : undefined),
    [user, address, isChanged, path.name, first, yaml, pending],
  );
  const settled = useSettled(yaml);
  const judged = useQuery({
    queryKey: ["plan-preview", path, settled],
    queryFn: () => judge(path, { yaml: settled }),
    placeholderData: keepPreviousData,
    gcTime: 0,
  });
  const preview = edited ?? judged.data;
  const isCurrent = pending.length === 0 && (!!edited || (settled === yaml && !judged.isPlaceholderData));
  const isValid = isCurrent && !!preview && !preview.problem;
  const page = `/plans/${path.namespace}/${path.name}`;
  const save = useSubmit(
    async () => {
      await answer(
        version
          ? api.PUT("/plans/{namespace}/{name}", { params, body: { yaml, version } })
          : api.POST("/plans/{namespace}/{name}", { params, body: { yaml } }),
      );
      // Also if the user has left the page meanwhile.
      setPlanDraft(user, address);
    },
    () => navigate(page),
  );
  const lack = useMissingPermission(path.namespace, version ? "changePlan" : "createPlan");
  const isOutdated = !!version && save.error instanceof Problem && save.error.code === 409;
  const problemId = useId();
  const warnings = [...first.warnings, ...(preview?.warnings ?? [])];
  return (
    <>
      {draft && (
        <Alert
          isInline
          variant="info"
          component="h2"
          title="Your unsaved changes are restored"
          actionLinks={<AlertActionLink onClick={discard}>Discard them</AlertActionLink>}
        />
      )}
      {managedBy && (
        <Alert isInline variant="info" component="h2" title="This plan is deployed from Git">
          {managedBy} manages it, and would undo a change on the hub. Edit it here, then commit the change below.
        </Alert>
      )}
      {warnings.length > 0 && (
        <Alert isInline variant="warning" component="h2" title="Before you continue">
          <Sentences of={warnings} />
        </Alert>
      )}
      <div className="editor">
        <div className="screen">
          <Section title="Steps">
            {preview?.yaml === null && <p className="subtle">The graph returns when the YAML can be read.</p>}
            {preview?.yaml && <StepEditor of={preview} pending={pending} edit={edit} />}
          </Section>
          {version && preview?.yaml && (
            <Changes title={managedBy ? "Change to commit" : "Changes"} before={first.yaml} after={preview.yaml} />
          )}
        </div>
        <Section title="YAML">
          <TextArea
            className="code"
            aria-label="YAML"
            rows={21}
            wrap="off"
            resizeOrientation="vertical"
            spellCheck={false}
            validated={preview?.problem ? "error" : "default"}
            aria-describedby={problemId}
            readOnlyVariant={save.isPending ? "default" : undefined}
            value={yaml}
            onChange={(_, text) => setYaml(text)}
          />
        </Section>
      </div>
      <div className="section pinned">
        <div id={problemId}>
          <Failure error={preview?.problem ? new Error(preview.problem) : (save.error ?? error ?? judged.error)} />
        </div>
        <div className="actions">
          {!managedBy && (
            <Button isDisabled={!isValid || !!lack || save.isPending} isLoading={save.isPending} onClick={save.send}>
              {version ? "Save" : "Create"}
            </Button>
          )}
          {isOutdated && (
            <Button variant="secondary" onClick={discard}>
              Discard my changes and reload
            </Button>
          )}
          <Button
            variant={managedBy ? "primary" : "secondary"}
            component="a"
            isDisabled={!isValid}
            href={`data:application/yaml,${encodeURIComponent(yaml)}`}
            download={`${path.name}.yaml`}
          >
            Download the YAML
          </Button>
          <Button
            variant="link"
            onClick={() => {
              setPlanDraft(user, address);
              navigate(version ? page : "/plans");
            }}
          >
            {isChanged ? "Discard and close" : "Cancel"}
          </Button>
          {!managedBy && lack && <span className="subtle">{lack}</span>}
        </div>
      </div>
    </>
  );
}

const TONES = { "+": "ok", "-": "critical", " ": undefined };

function Changes({ title, before, after }: { title: string; before: string; after: string }) {
  const lines = useMemo(() => diff(before, after), [before, after]);
  return (
    <Section title={title}>
      {lines.length === 0 ? (
        <p className="subtle">None yet.</p>
      ) : (
        <pre className="code diff">
          {lines.map(({ mark, text }, number) => (
            <span key={number} className={TONES[mark]}>
              {`${mark} ${text}\n`}
            </span>
          ))}
        </pre>
      )}
    </Section>
  );
}
