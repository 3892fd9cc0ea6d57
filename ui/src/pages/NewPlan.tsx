// The name and sites of a new plan. The editor then begins with a step for each workload.

import { Button, Form } from "@patternfly/react-core";
import { useState } from "react";
import { useNavigate } from "react-router";
import { useBoard } from "../api/board";
import { Field, Select, Tick } from "../parts/Field";
import { Screen } from "../parts/Screen";
import { subjects } from "../subjects";
import { count, nameProblem } from "../units";

export function NewPlan() {
  const [board, navigate] = [useBoard(), useNavigate()];
  const [name, setName] = useState("");
  const [namespace, setNamespace] = useState(board.plans[0]?.namespace ?? "dr-plans");
  const [picked, pick] = useState("");
  const [copied, setCopied] = useState(true);
  const directions = new Map<string, number>();
  for (const { id, activeCluster, standbyCluster } of subjects(board)) {
    // A VM fails over only with a group.
    if (!activeCluster || !standbyCluster || id.startsWith("protectionrequests/")) continue;
    const key = `${activeCluster}/${standbyCluster}`;
    directions.set(key, (directions.get(key) ?? 0) + 1);
  }
  const direction = directions.has(picked) ? picked : [...directions.keys()][0];
  const [from = "", to = ""] = direction?.split("/") ?? [];
  const isTaken = board.plans.some((plan) => plan.namespace === namespace && plan.name === name);
  const problem = isTaken ? "A plan of this name exists." : nameProblem(name);
  const isReady = !!name && !!namespace && !problem && !nameProblem(namespace);
  return (
    <Screen title="Create a recovery plan" about="It begins with a step for each protected workload.">
      {direction ? (
        <Form
          className="short-form"
          onSubmit={(event) => {
            event.preventDefault();
            const query = new URLSearchParams({ from, to, copied: String(copied) });
            if (isReady) navigate(`/plans/${namespace}/${name}/new?${query}`);
          }}
        >
          <Field label="Name" value={name} onChange={setName} problem={problem} />
          <Field label="Namespace" value={namespace} onChange={setNamespace} problem={nameProblem(namespace)} />
          <Select
            label="Fails over"
            value={direction}
            onChange={pick}
            options={[...directions].map(([key, n]) => [
              key,
              `From ${key.replace("/", " to ")}: ${count(n, "workload")}`,
            ])}
          />
          <Tick
            label="Keep a copy on both sites"
            help={`The plan then survives the loss of the hub. Its namespace needs the Secrets ${from} and ${to}.`}
            value={copied}
            onChange={setCopied}
          />
          <div className="actions">
            <Button type="submit" isDisabled={!isReady}>
              Continue
            </Button>
          </div>
        </Form>
      ) : (
        <p>No group of VMs, Testudo instance or Ramen application is protected yet. Protect one first.</p>
      )}
    </Screen>
  );
}
