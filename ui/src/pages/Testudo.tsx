import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { Offers } from "../dialogs/ActionButton";
import { Opener } from "../dialogs/Dialog";
import { ProtectNamespacesButton } from "../dialogs/ProtectNamespaces";
import { UnprotectInstance } from "../dialogs/Removal";
import { TestButton } from "../dialogs/TestButton";
import { LastTest } from "../parts/LastTest";
import { RpoChart } from "../parts/RpoChart";
import { Conditions, Missing, Screen, Section, useNamed } from "../parts/Screen";
import { Ago } from "../parts/Time";
import { Verdict } from "../parts/Verdict";
import { OperationList, OperationsOf } from "../tables/OperationList";
import { Points } from "../tables/Points";
import { Readiness } from "../tables/Readiness";
import { Subjects, Summary } from "../tables/Subjects";

/** The reasons for which a failover would not start the application. */
const UNRECOVERABLE = ["StandbyIncomplete", "NotSynced", "NoStandby"];

/** The condition Recoverable. */
function Recoverable({ of, brief }: { of: Schema["Instance"]; brief?: boolean }) {
  const { status, reason = "", message = null } = of.conditions.find(({ type }) => type === "Recoverable") ?? {};
  const look = (health: Schema["Health"], state: string) => (
    <Verdict verdict={{ health, state, message: brief ? null : message, since: null }} />
  );
  if (status === "True") return look("ok", "Yes");
  if (reason === "StandbyUpdating") return look("unknown", "Syncing");
  if (status !== "False") return look("unknown", "Unknown");
  return UNRECOVERABLE.includes(reason) ? look("critical", "No") : look("warning", "Partly");
}

export function Testudo() {
  const { instances, operations } = useBoard();
  return (
    <Screen
      title="Instances and drills"
      about="Namespaces for which Testudo keeps a standby."
      actions={<ProtectNamespacesButton />}
    >
      <div>
        <Subjects
          of="instances"
          rows={instances}
          hint="A DisasterInstance on the hub protects the namespaces of one application."
          more={{
            Recoverable: (row) => <Recoverable of={row} brief />,
            "Last tested": (row) => <LastTest of={row} brief />,
          }}
        />
      </div>
      <Section title="Drills">
        <OperationList
          of="drills"
          hint="Start a drill from an instance's page."
          rows={operations.filter((row) => row.engine === "testudo" && row.sort === "test")}
        />
      </Section>
    </Screen>
  );
}

export function InstancePage() {
  const instance = useNamed(useBoard().instances);
  if (!instance) return <Missing what="instance" />;
  const actions = (
    <>
      <Offers of={instance} />
      <TestButton subject={instance} />
      <Opener
        needs={["protectNamespace", instance.namespace]}
        dialog={<UnprotectInstance instance={instance} />}
        variant="link"
      >
        Stop protecting
      </Opener>
    </>
  );
  return (
    <Screen title={instance.name} about={`DisasterInstance in ${instance.namespace}`} actions={actions}>
      <Summary
        of={instance}
        more={{
          Recoverable: <Recoverable of={instance} />,
          Namespaces: instance.namespaces.join(", "),
          "Data synced": <Ago time={instance.lastDataSync} otherwise="never" />,
          "Resources synced": <Ago time={instance.lastResourceSync} otherwise="never" />,
        }}
      />
      <Section title="RPO over time">
        <RpoChart key={instance.id} of={instance} />
      </Section>
      <Points of={instance} />
      <Readiness of={instance} />
      <OperationsOf subject={instance.id} />
      <Conditions of={instance.conditions} />
    </Screen>
  );
}
