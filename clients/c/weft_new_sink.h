/* --- further functions: sink --- */
