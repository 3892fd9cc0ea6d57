// Edits a plan in its graph and in its YAML. The YAML is the only state: the back end reads it, and makes the graph's edits in it.

import { Alert, Button, Spinner, TextArea } from "@patternfly/react-core";
import { keepPreviousData, useMutation, useQuery } from "@tanstack/react-query";
import { useMemo, useState } from "react";
import { useNavigate, useParams, useSearchParams } from "react-router";
import { answer, api, Problem, type Schema } from "../api/client";
import { useMissingPermission } from "../api/session";
import { useSettled } from "../api/settled";
import { diff } from "../diff";
import { LinkButton } from "../parts/LinkButton";
import { Failure, Sentences } from "../parts/Message";
import { Screen, Section } from "../parts/Screen";
import { StepEditor } from "../parts/StepEditor";

type Path = { namespace: string; name: string };

/** With `isNew`, the query has the sites. */
export function PlanEditor({ isNew }: { isNew?: boolean }) {
  const { namespace = "", name = "" } = useParams();
  const [query] = useSearchParams();
  const params = { path: { namespace, name } };
  const body = { from: query.get("from") ?? "", to: query.get("to") ?? "", copied: query.get("copied") !== "false" };
  const { data, error, refetch, dataUpdatedAt } = useQuery({
    queryKey: ["plan-manifest", params, isNew && body],
    queryFn: () =>
      answer(
        isNew
          ? api.POST("/plans/{namespace}/{name}/draft", { params, body })
          : api.GET("/plans/{namespace}/{name}/manifest", { params }),
      ),
    gcTime: 0,
    // A new version would replace what the user has typed.
    refetchOnReconnect: false,
  });
  return (
    <Screen title={`${isNew ? "Create" : "Edit"} plan ${name}`} about={`Recovery plan in ${namespace}`}>
      <Failure error={error} />
      {!data && !error && <Spinner aria-label="Loading" />}
      {data && <Editor key={dataUpdatedAt} path={params.path} first={data} reload={refetch} />}
    </Screen>
  );
}

function Editor({ path, first, reload }: { path: Path; first: Schema["PlanManifest"]; reload: () => void }) {
  const [params, navigate, { version, managedBy }] = [{ path }, useNavigate(), first];
  const [yaml, setYaml] = useState(first.yaml);
  const settled = useSettled(yaml);
  const judge = (body: Schema["PlanText"]) => answer(api.POST("/plans/{namespace}/{name}/preview", { params, body }));
  const judged = useQuery({
    queryKey: ["plan-preview", path, settled],
    queryFn: () => judge({ yaml: settled }),
    placeholderData: keepPreviousData,
    gcTime: 0,
  });
  const edit = useMutation({
    mutationFn: (edit: Schema["PlanEdit"]) => judge({ yaml, edit }),
    onSuccess: (edited) => setYaml(edited.yaml ?? yaml),
  });
  // The response to an edit is the preview of the new text, and comes before the query's.
  const isEdited = edit.data?.yaml === yaml;
  const preview = isEdited ? edit.data : judged.data;
  const isCurrent = !edit.isPending && (isEdited || (settled === yaml && !judged.isPlaceholderData));
  const isValid = isCurrent && !!preview && !preview.problem;
  const page = `/plans/${path.namespace}/${path.name}`;
  const save = useMutation({
    mutationFn: () =>
      answer(
        version
          ? api.PUT("/plans/{namespace}/{name}", { params, body: { yaml, version } })
          : api.POST("/plans/{namespace}/{name}", { params, body: { yaml } }),
      ),
  });
  const lack = useMissingPermission(path.namespace, version ? "changePlan" : "createPlan");
  const isOutdated = !!version && save.error instanceof Problem && save.error.code === 409;
  const warnings = [...first.warnings, ...(preview?.warnings ?? [])];
  return (
    <>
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
            {preview?.yaml && <StepEditor of={preview} edit={(one) => edit.isPending || edit.mutate(one)} />}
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
            value={yaml}
            onChange={(_, text) => setYaml(text)}
          />
        </Section>
      </div>
      <div className="section pinned">
        <Failure error={preview?.problem ? new Error(preview.problem) : (save.error ?? edit.error ?? judged.error)} />
        <div className="actions">
          {!managedBy && (
            <Button
              isDisabled={!isValid || !!lack || save.isPending}
              isLoading={save.isPending}
              onClick={() => save.mutate(undefined, { onSuccess: () => navigate(page) })}
            >
              {version ? "Save" : "Create"}
            </Button>
          )}
          {isOutdated && (
            <Button variant="secondary" onClick={() => reload()}>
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
          <LinkButton variant="link" to={version ? page : "/plans"}>
            Cancel
          </LinkButton>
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
