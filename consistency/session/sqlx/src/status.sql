-- The columns of `Status`. Every role may run this.
select standby,
    system_identifier # (select oid::bigint from pg_database where datname = current_database()) as database,
    (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint as started,
    case when standby
        -- Without the role pg_read_all_stats, received_tli is null.
        then greatest(timeline_id, min_recovery_end_timeline, (select received_tli from pg_stat_wal_receiver))
        else ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint
    end as timeline,
    -- On an empty page, the primary's position is after the page's header, and a standby's is before it.
    case when standby then replayed
        when inserted % segment <= 40 then inserted - inserted % segment
        when inserted % page <= 24 then inserted - inserted % page
        else inserted
    end as position,
    timeline_id::bigint as checkpoint_timeline,
    floor(extract(epoch from clock_timestamp()))::bigint as clock,
    coalesce(replayed, 0) as replayed,
    -- Neon starts without a checkpoint, and has the end of its log in redo_lsn.
    coalesce(replayed, (greatest(checkpoint_lsn, redo_lsn) - '0/0')::bigint) as inherited,
    pg_last_wal_receive_lsn() is not null as streamed,
    exists (select from pg_stat_wal_receiver) as receiving,
    -- The function fails on a primary, and a promotion may have ended since `standby` was read.
    case when pg_is_in_recovery() then pg_is_wal_replay_paused() else false end as paused,
    {direct} as direct
from pg_control_system(), pg_control_checkpoint(), pg_control_recovery(), pg_is_in_recovery() as standby,
    lateral (
        -- The flushed position would miss a commit with synchronous_commit = off.
        select case when not standby then (pg_current_wal_insert_lsn() - '0/0')::bigint end as inserted,
            (pg_last_wal_replay_lsn() - '0/0')::bigint as replayed,
            current_setting('wal_block_size')::bigint as page,
            pg_size_bytes(current_setting('wal_segment_size')) as segment
    ) as log
