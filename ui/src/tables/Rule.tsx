// The rule of a group, with one bar for all of its VMs.

import { Progress } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { Dialog, Opener } from "../dialogs/Dialog";
import { ProtectWizard } from "../dialogs/ProtectWizard";
import { EMPTY, formOf, RESTARTS } from "../dialogs/protectForm";
import { Exceptions } from "../parts/Exceptions";
import { Failure, Message, ShowsCommands } from "../parts/Message";
import { Facts, Section } from "../parts/Screen";
import { count } from "../units";

const path = (vm: { namespace: string; name: string }) => `${vm.namespace}/${vm.name}`;

export function Rule({ of: group }: { of: Schema["Group"] }) {
  const zone = useBoard().zones.find(({ name }) => name === group.zone);
  const params = { path: { zone: group.zone, group: group.name } };
  const { data, error, refetch } = useQuery({
    queryKey: ["rule", group.id],
    queryFn: () => answer(api.GET("/zones/{zone}/groups/{group}/rule", { params })),
    gcTime: 0,
    refetchInterval: ({ state }) => (state.data?.rule ? 2000 : false),
  });
  if (!data?.rule || !zone) return null;
  const { rule, status } = data;
  const restart = rule.restart ?? EMPTY.restart;
  const unprotected = status?.refusedVMs?.filter(({ reason }) => reason === "Unprotected").map(path) ?? [];
  const removal = (
    <Dialog
      title={`Stop following the rule of ${group.name}`}
      verb="Stop following"
      submit={async () => {
        await answer(api.DELETE("/zones/{zone}/groups/{group}/rule", { params }));
        void refetch();
        return `/groups/${group.namespace}/${group.name}`;
      }}
    >
      <p>
        Its members stay protected. No further VM is restarted, and none joins the group, even if its sync has begun.
      </p>
    </Dialog>
  );
  return (
    <Section title="Rule">
      <Failure error={error} />
      {status ? <Status of={status} /> : <p className="subtle">The zone manager has not reported on it yet.</p>}
      <Facts
        of={{
          Namespaces: rule.namespaces.join(", "),
          Selector: rule.selector || "All VMs",
          "Start order": rule.startOrder?.length ? `${rule.startOrder.join(", then ")}, then all others` : null,
          Restarts: RESTARTS[restart][0],
          Window: restart === "InWindow" && rule.window ? `${rule.window.schedule}, for ${rule.window.duration}` : null,
        }}
      />
      <div className="actions">
        <Opener needs={["group", group.namespace]} dialog={<ProtectWizard zone={zone} given={formOf(group, rule)} />}>
          Change the rule
        </Opener>
        {unprotected.length > 0 && (
          <Opener
            needs={["protect", group.namespace]}
            dialog={
              <ProtectWizard
                zone={zone}
                given={{ ...formOf(group, rule), by: "name", names: unprotected.join(", ") }}
              />
            }
          >
            Protect again
          </Opener>
        )}
        <Opener
          needs={["group", group.namespace]}
          unavailable={group.members.length ? undefined : "The group has no member yet. Delete it instead."}
          dialog={removal}
        >
          Stop following
        </Opener>
      </div>
    </Section>
  );
}

function Status({ of: status }: { of: Schema["RuleStatus"] }) {
  const { matched, joining, waiting, refused, unmatched, refusedVMs = [], unmatchedVMs = [] } = status;
  const rest = Object.entries({ "restarting or syncing": joining, waiting, "left out": refused });
  const counts = rest.flatMap(([state, vms]) => (vms > 0 ? `${vms} ${state}` : []));
  const causes = [...new Set(refusedVMs.map(({ message }) => message))].map((message) => ({
    message,
    vms: refusedVMs.filter((vm) => vm.message === message).map(path),
  }));
  const strays = { message: "Still protected.", vms: unmatchedVMs.map(path) };
  return (
    <>
      {matched > 0 && (
        <Progress
          title={[`${status.protected} of ${count(matched, "VM")} protected`, ...counts].join(", ")}
          value={Math.floor((100 * status.protected) / matched)}
          variant={status.protected === matched ? "success" : undefined}
        />
      )}
      <p>
        <ShowsCommands value={false}>
          <Message text={status.message} />
        </ShowsCommands>
      </p>
      <Exceptions
        title={`${count(refused, "VM")} left out`}
        variant={refused === status.unprotected ? "warning" : "danger"}
        of={causes}
      />
      <Exceptions
        title={`${count(unmatched, "VM")} no longer matching`}
        variant="warning"
        of={unmatched ? [strays] : []}
      />
    </>
  );
}
