create table if not exists quorate_cell (
    cell_key varbinary(1024) primary key,
    write_id binary(16) not null,
    value longblob not null,
    keep_until bigint,
    index (keep_until)
) engine = InnoDB row_format = dynamic;
create table if not exists quorate_fence (
    resource varbinary(1024) primary key,
    newest bigint not null,
    grant_id binary(16) not null
) engine = InnoDB row_format = dynamic;
