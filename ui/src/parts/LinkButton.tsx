import { Button, type ButtonProps } from "@patternfly/react-core";
import { useLinkClickHandler } from "react-router";

/** A link to a page that looks like a button. */
export function LinkButton({ to, ...rest }: { to: string } & Pick<ButtonProps, "variant" | "children">) {
  return <Button {...rest} component="a" href={to} onClick={useLinkClickHandler<HTMLButtonElement>(to)} />;
}
