# The whole guest that QEMU boots. Linux would take minutes under emulation inside emulation.
#
# It reads orders from the serial port: a BIOS drive, a sector's number in four bytes, and a line. It writes 4 KiB of
# that line there, and answers with the BIOS's status.
    .code16
    .set SERIAL, 0x3f8
    .set BLOCK, 0x8000

    cli
    cld
    xor %ax, %ax
    mov %ax, %ds
    mov %ax, %es
    mov %ax, %ss
    mov $0x7c00, %sp
    # Only the serial port interrupts, so an idle guest costs nothing.
    movl $interrupt, 0x30
    mov $0xef, %al
    out %al, $0x21
    mov $SERIAL+1, %dx
    mov $1, %al
    out %al, %dx

order:
    call receive
    push %ax
    mov $sector, %di
    mov $4, %cx
1:  call receive
    stosb
    loop 1b
    mov $BLOCK, %di
2:  call receive
    stosb
    cmp $10, %al
    jne 2b
    # An overlapping copy repeats the line.
    mov $BLOCK, %si
    mov $4096, %cx
    rep movsb
    pop %dx
    mov $packet, %si
    mov $0x4300, %ax
    int $0x13
    mov %ah, %al
    mov $SERIAL, %dx
    out %al, %dx
    jmp order

idle:
    sti
    hlt
receive:
    cli
    mov $SERIAL+5, %dx
    in %dx, %al
    test $1, %al
    jz idle
    mov $SERIAL, %dx
    in %dx, %al
    ret

interrupt:
    push %ax
    mov $0x20, %al
    out %al, $0x20
    pop %ax
    iret

packet:
    .word 16, 8, BLOCK, 0
sector:
    .quad 0
