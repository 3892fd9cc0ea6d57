// Protects namespaces with Testudo, by creating a DisasterInstance.

import { Alert } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { useSettled } from "../api/settled";
import { Field, Select } from "../parts/Field";
import { Failure, Sentences } from "../parts/Message";
import { pageOf } from "../subjects";
import { Dialog, Opener } from "./Dialog";

/** The chart's documented namespace, for a user who may not read the operator's Lease. */
const DEFAULT_NAMESPACE = "disaster-system";
const DEFAULT_SCHEDULE: [string, string] = ["", "The config's, or every 15 minutes"];

const optionOf = ({ name, schedule }: Schema["Schedule"]): [string, string] => [name, `${name} (${schedule})`];

/** Reads `a=b, c=d`. The server refuses a name without a counterpart. */
function pairsOf(text: string): Record<string, string> | undefined {
  const pairs = text.match(/[^ ,]+/g)?.map((pair) => pair.split("="));
  return pairs && Object.fromEntries(pairs.map(([source = "", ...target]) => [source, target.join("=")]));
}

export function ProtectNamespacesButton() {
  const { pairs, components, instances } = useBoard();
  const namespace =
    (components.find(({ engine }) => engine === "testudo") ?? instances[0])?.namespace ?? DEFAULT_NAMESPACE;
  const configs = pairs.filter(({ engine }) => engine === "testudo");
  return (
    <Opener
      variant="primary"
      needs={["protectNamespace", namespace]}
      unavailable={configs.length ? undefined : "Create a DisasterConfig first. It pairs two clusters."}
      dialog={<ProtectNamespaces namespace={namespace} configs={configs} />}
    >
      Protect namespaces
    </Opener>
  );
}

function ProtectNamespaces({ namespace, configs }: { namespace: string; configs: Schema["Pair"][] }) {
  const params = { path: { namespace } };
  const { data, error } = useQuery({
    queryKey: ["policies", namespace],
    queryFn: () => answer(api.GET("/testudo/policies/{namespace}", { params })),
    gcTime: 0,
  });
  const [config, setConfig] = useState(configs[0]?.name ?? "");
  const [text, setText] = useState("");
  const [name, setName] = useState("");
  const [storageClasses, setStorageClasses] = useState("");
  const [registries, setRegistries] = useState("");
  const [picked, setPicked] = useState<Record<string, string>>({});
  const namespaces = [...new Set(text.split(/[ ,]+/).filter(Boolean))];
  const schedule = (type: Schema["PolicyType"]) => {
    const all = data?.filter((policy) => policy.type === type) ?? [];
    return {
      value: picked[type] ?? "",
      options: [DEFAULT_SCHEDULE, ...all.map(optionOf)],
      onChange: (policy: string) => setPicked({ ...picked, [type]: policy }),
    };
  };
  const [ofData, ofResources] = [schedule("DataSync"), schedule("ResourceSync")];
  const [source, target] = configs.find((pair) => pair.name === config)?.sites.map((site) => site.name) ?? [];
  const body = {
    name: name.trim() || (namespaces[0] ?? ""),
    config,
    namespaces,
    dataSyncPolicy: ofData.value || null,
    resourceSyncPolicy: ofResources.value || null,
    storageClasses: pairsOf(storageClasses) ?? null,
    registries: pairsOf(registries) ?? null,
  };
  const terms = JSON.stringify(body);
  const settled = useSettled(terms);
  const { data: plan, error: previewError } = useQuery({
    queryKey: ["namespaces-preview", namespace, terms],
    queryFn: () => answer(api.POST("/testudo/protections/{namespace}/plan", { params, body })),
    enabled: namespaces.length > 0 && settled === terms,
    gcTime: 0,
  });
  return (
    <Dialog
      isWide
      title="Protect namespaces"
      verb="Protect"
      isReady={namespaces.length > 0}
      blockers={plan?.problems}
      submit={() =>
        answer(api.POST("/testudo/instances/{namespace}", { params, body })).then(({ id }) => pageOf(id) ?? "/testudo")
      }
    >
      <Select
        label="Clusters"
        name="config"
        value={config}
        onChange={setConfig}
        options={configs.map((pair) => [
          pair.name,
          `${pair.sites.map((site) => site.name).join(" to ")} (${pair.name})`,
        ])}
      />
      <div className="pair">
        <Field
          label="Namespaces"
          name="namespaces"
          value={text}
          onChange={setText}
          help={`Those of one application on ${source}.`}
        />
        <Field
          label="Instance name"
          name="name"
          value={name}
          onChange={setName}
          help="The default is the first namespace."
        />
      </div>
      <Failure error={error ?? previewError} />
      <div className="pair">
        <Select label="Data schedule" name="dataSyncPolicy" {...ofData} />
        <Select label="Resource schedule" name="resourceSyncPolicy" {...ofResources} />
      </div>
      <div className="pair">
        <Field
          label="Storage classes"
          name="storageClasses"
          value={storageClasses}
          onChange={setStorageClasses}
          help="Only if they differ, such as gp3=ceph."
        />
        <Field
          label="Registries"
          name="registries"
          value={registries}
          onChange={setRegistries}
          help="Only if they differ, such as east.example=west.example."
        />
      </div>
      <Alert isInline variant="warning" component="p" title={`Each sync overwrites these namespaces on ${target}`}>
        <p>The application keeps running on {source}.</p>
        {plan?.problems.length === 0 && <Sentences of={plan.cautions} />}
      </Alert>
    </Dialog>
  );
}
