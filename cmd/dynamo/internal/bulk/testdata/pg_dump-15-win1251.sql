--
-- PostgreSQL database dump
--

\restrict example

-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'WIN1251';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Data for Name: russian; Type: TABLE DATA; Schema: public; Owner: postgres
--

COPY public.russian (id, name) FROM stdin;
1	Чайковский
\.


--
-- PostgreSQL database dump complete
--

\unrestrict example

