// One dialog at a time. It belongs to the shell and not to its button, whose row may move or vanish while it is open.

import {
  Alert,
  Button,
  type ButtonProps,
  Form,
  Modal,
  ModalBody,
  ModalFooter,
  ModalHeader,
  Tooltip,
} from "@patternfly/react-core";
import { useMutation } from "@tanstack/react-query";
import { createContext, type ReactNode, useCallback, useContext, useId, useRef, useState } from "react";
import { useNavigate } from "react-router";
import { useBoard } from "../api/board";
import { Problem, type Schema } from "../api/client";
import { type Permission, useMissingPermission } from "../api/session";
import { type Blocker, Field, FormBlockers, isAbout, Tick } from "../parts/Field";
import { Failure, Message, Sentences, ShowsCommands } from "../parts/Message";
import { operatorOf, pageOfOperation } from "../subjects";

const Show = createContext<(dialog: ReactNode) => void>(() => {});

export function Dialogs({ children }: { children: ReactNode }) {
  const [dialog, show] = useState<ReactNode>(null);
  return (
    <Show value={show}>
      {children}
      <ShowsCommands value={false}>{dialog}</ShowsCommands>
    </Show>
  );
}

export function useClose() {
  const show = useContext(Show);
  return () => show(null);
}

interface DialogButtonProps extends Pick<ButtonProps, "variant" | "children" | "aria-label"> {
  dialog: ReactNode;
  /** Why it cannot work now. */
  unavailable?: string;
  isSmall?: boolean;
}

/** Opens a dialog. It is disabled, with the reason, if it is unavailable or the hub is unreachable. */
export function DialogButton({ dialog, unavailable, isSmall, variant = "secondary", ...rest }: DialogButtonProps) {
  const [show, { gaps }] = [useContext(Show), useBoard()];
  const obstacle = gaps.some((gap) => gap.cause === "unreachable") ? "The hub is unreachable." : unavailable;
  const button = (
    <Button
      {...rest}
      variant={variant}
      size={isSmall ? "sm" : "default"}
      isAriaDisabled={!!obstacle}
      // A touch screen shows no tooltip, so a disabled button still takes a click, and gives its reason.
      inoperableEvents={[]}
      onClick={() =>
        show(obstacle ? <Unavailable what={rest["aria-label"] ?? rest.children} reason={obstacle} /> : dialog)
      }
    />
  );
  return obstacle ? <Tooltip content={obstacle}>{button}</Tooltip> : button;
}

function Unavailable({ what, reason }: { what: ReactNode; reason: string }) {
  const [id, close] = [useId(), useClose()];
  return (
    <Modal isOpen variant="small" onClose={close} aria-labelledby={id}>
      <ModalHeader title="Not possible now" description={what} labelId={id} />
      <ModalBody>
        <Message text={reason} />
      </ModalBody>
      <ModalFooter>
        <Button onClick={close}>OK</Button>
      </ModalFooter>
    </Modal>
  );
}

/** The engine whose operator acts on what a permission allows. */
const ACTORS: Record<Permission, Schema["Engine"]> = {
  failOver: "siteRecovery",
  force: "siteRecovery",
  test: "siteRecovery",
  protect: "siteRecovery",
  group: "siteRecovery",
  resolve: "siteRecovery",
  operate: "testudo",
  drill: "testudo",
  protectNamespace: "testudo",
  place: "ramen",
  testApplication: "ramen",
  startRun: "plans",
  changeRun: "plans",
  createPlan: "plans",
  changePlan: "plans",
  deletePlan: "plans",
};

interface OpenerProps extends DialogButtonProps {
  /** The required permission, and its namespace. */
  needs: [Permission, string];
  /** Whether it is useful while the operator is down, as the abort of a failover is: the operator reads it when it returns. */
  canWait?: boolean;
}

/** A DialogButton that is also disabled if the user lacks the permission, or the operator is down. */
export function Opener({ needs: [permission, namespace], canWait, unavailable, ...rest }: OpenerProps) {
  const lack = useMissingPermission(namespace, permission);
  const operator = operatorOf(useBoard(), ACTORS[permission], namespace);
  const down = operator?.verdict.health === "critical" && !canWait ? `Operator ${operator.name} is down.` : undefined;
  return <DialogButton {...rest} unavailable={lack ?? down ?? unavailable} />;
}

/** A page, with or without the state that it is opened with. */
type Destination = string | { to: string; state: unknown };

export interface DialogProps {
  title: string;
  /** The label of the button that does it. */
  verb: string;
  /** Does it, and returns the page to go to. */
  submit: () => Promise<Destination>;
  /** A name that has to be typed first: this can lose data. */
  confirm?: string;
  /** The name has to be typed again when this changes. */
  terms?: string;
  isReady?: boolean;
  isWide?: boolean;
  /** Why it would be refused. They stay in sight beside the button, and disable it unless the consent is given. */
  blockers?: Blocker[];
  /** Whether the blockers only leave a part of the request out. They then do not disable the button. */
  isPartial?: boolean;
  /** Buttons for what helps against them. */
  remedies?: ReactNode;
  /** The data at risk. It stays in sight beside the button. */
  risk?: ReactNode;
  /** Overrules the blockers, or the lack of a preview. */
  consent?: { label: string; value: boolean; onChange: (given: boolean) => void };
  children: ReactNode;
}

/** Escape and the close button ask first once something was entered. `onEdit` is the `onChange` of an element around the controls. */
export function useDiscardGuard() {
  const close = useClose();
  const [state, setState] = useState<"untouched" | "edited" | "asking">("untouched");
  const question = state === "asking" && (
    <Alert isInline role="alert" variant="warning" component="p" title="Discard what you entered?">
      <div className="actions">
        <Button autoFocus variant="secondary" size="sm" onClick={() => setState("edited")}>
          Keep editing
        </Button>
        <Button variant="link" isDanger size="sm" onClick={close}>
          Discard
        </Button>
      </div>
    </Alert>
  );
  return {
    question,
    onEdit: () => setState("edited"),
    onClose: () => (state === "untouched" ? close() : setState(state === "asking" ? "edited" : "asking")),
  };
}

/** A mutation that ignores a second call while the first is under way. `isPending` is set too late for a double click. */
export function useSubmit<T>(submit: () => Promise<T>, onSuccess: (result: T) => void) {
  const { mutate, reset, error, isPending } = useMutation({ mutationFn: submit });
  const isSent = useRef(false);
  function send() {
    if (isSent.current) return;
    isSent.current = true;
    const onSettled = () => {
      isSent.current = false;
    };
    // Given to `mutate`, they are not called once this dialog is gone and another may be open.
    mutate(undefined, { onSuccess, onSettled });
  }
  return { send, error, isPending, clearError: () => error && reset() };
}

/** The labels of the controls on screen, by the field that they set. */
function useControls() {
  const [labels, setLabels] = useState<[string, string][]>([]);
  const register = useCallback((name: string, label: string) => {
    const entry: [string, string] = [name, label];
    setLabels((all) => [...all, entry]);
    return () => setLabels((all) => all.filter((other) => other !== entry));
  }, []);
  return { register, labelOf: (blocker: Blocker) => labels.find(([name]) => isAbout(blocker, name))?.[1] };
}

/** Long text scrolls inside, so that it cannot push the other notices or the button out of the window. */
function Notice({ title, tone, children }: { title: string; tone?: "critical" | "warning"; children: ReactNode }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: a region that scrolls must be reachable by keyboard
    <section className={`notice ${tone ?? ""}`} aria-label={title} tabIndex={0}>
      <h2>{title}</h2>
      {children}
    </section>
  );
}

export function Dialog(props: DialogProps) {
  const { title, verb, submit, confirm, terms, isReady = true, isWide, blockers = [], risk, consent, children } = props;
  const [id, close, navigate, guard] = [useId(), useClose(), useNavigate(), useDiscardGuard()];
  const [given, give] = useState({ text: "", terms });
  const typed = given.terms === terms ? given.text : "";
  const { send, error, isPending, clearError } = useSubmit(submit, (page) => {
    close();
    if (typeof page === "string") navigate(page);
    else navigate(page.to, { state: page.state });
  });
  const { register, labelOf } = useControls();
  const wrongField = error instanceof Problem && labelOf(error) ? error : undefined;
  const all = wrongField ? [...blockers, wrongField] : blockers;
  const reasons = all.map((blocker) => (labelOf(blocker) ? `Correct "${labelOf(blocker)}" above.` : blocker.message));
  const isAllowed = consent ? consent.value : blockers.length === 0 || props.isPartial;
  const may = isReady && isAllowed && !isPending && (confirm === undefined || typed.trim() === confirm);
  const onEdit = () => {
    guard.onEdit();
    if (wrongField) clearError();
  };
  return (
    <Modal isOpen variant={isWide ? "medium" : "small"} onClose={guard.onClose} aria-labelledby={id}>
      <ModalHeader title={title} labelId={id} titleIconVariant={confirm ? "warning" : undefined} />
      <ModalBody tabIndex={0} role="group" aria-labelledby={id}>
        <div className="pf-v6-c-form" onChange={onEdit}>
          <FormBlockers value={{ blockers: all, register }}>{children}</FormBlockers>
        </div>
      </ModalBody>
      <ModalFooter className="dialog-footer">
        <Form
          className="closing"
          onSubmit={(event) => {
            event.preventDefault();
            if (may) send();
          }}
        >
          <div className="notices" aria-live="polite">
            {reasons.length > 0 && (
              <Notice tone="critical" title={props.isPartial ? "Not included" : "This would not complete now"}>
                <Sentences of={reasons} />
                <div className="actions">{props.remedies}</div>
              </Notice>
            )}
            {risk && (
              <Notice tone={confirm || blockers.length > 0 ? "warning" : undefined} title="Data at risk">
                {risk}
              </Notice>
            )}
          </div>
          {consent && (
            <div className="consent">
              <Tick {...consent} />
            </div>
          )}
          {!wrongField && <Failure error={error} />}
          {guard.question}
          <div className="inline-form">
            {confirm && (
              <Field label={`Type ${confirm} to confirm`} value={typed} onChange={(text) => give({ text, terms })} />
            )}
            <div className="actions">
              <Button
                type="submit"
                variant={confirm ? "danger" : "primary"}
                isDisabled={!may}
                isLoading={isPending}
                // The second click of a double click comes too late for the guard if the first was refused at once.
                onClick={(event) => event.detail > 1 && event.preventDefault()}
              >
                {verb}
              </Button>
              <Button variant="link" onClick={close}>
                {isPending ? "Close (already sent)" : "Cancel"}
              </Button>
            </div>
          </div>
        </Form>
      </ModalFooter>
    </Modal>
  );
}

export const toOperation = (accepted: { id: string }) => pageOfOperation(accepted.id);
